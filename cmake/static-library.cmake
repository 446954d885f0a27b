# Makes a static library that exports only the C interface. That of cargo also exports Rust's runtime, which clashes with
# other Rust libraries, and functions of libm, which would replace those of the program.
#
#   cmake -DFROM=cargo.a -DTO=libportalock.a -DLINKER=ld -DOBJCOPY=objcopy -DAR=ar -P static-library.cmake
#
# It needs tools for ELF files of the target. Without them it copies cargo's library. It prints a message only in that case,
# which CMakeLists.txt relies on to probe the tools.
cmake_minimum_required(VERSION 3.16)

set(list "${CMAKE_CURRENT_LIST_DIR}/../include/portalock.symbols")
set(work "${TO}.work")

# Every build runs this script, and a new library would make all programs link again.
set(inputs "${LINKER} ${OBJCOPY} ${AR}")
foreach(input IN ITEMS "${FROM}" "${list}" "${CMAKE_CURRENT_LIST_FILE}")
  file(MD5 "${input}" sum)
  string(APPEND inputs " ${sum}")
endforeach()
if(EXISTS "${TO}" AND EXISTS "${work}/inputs")
  file(READ "${work}/inputs" earlier_inputs)
  if(inputs STREQUAL earlier_inputs)
    return()
  endif()
endif()
file(REMOVE_RECURSE "${work}")
file(MAKE_DIRECTORY "${work}")

# Runs a command, unless an earlier one has failed.
function(step tool)
  if(NOT failure)
    execute_process(COMMAND "${tool}" ${ARGN} WORKING_DIRECTORY "${work}" RESULT_VARIABLE status ERROR_VARIABLE errors)
    if(NOT status EQUAL 0)
      set(failure "${tool}: ${status}: ${errors}" PARENT_SCOPE)
    endif()
  endif()
endfunction()

file(STRINGS "${list}" roots)
list(TRANSFORM roots PREPEND --undefined=)
# Symbols can become local only within one object. It must have no section groups: the program's linker would drop those
# that another Rust library has too. No --gc-sections: it turns unused weak references, such as pidfd_spawnp, into strong ones,
# and then another Rust library does not link with an older glibc.
step("${LINKER}" -r --force-group-allocation ${roots} -o portalock.o "${FROM}")
# The bitcode in these sections still has all names, and plugins of the tools would read it. The table in
# .llvm_addrsig has the old numbers of the symbols.
step("${OBJCOPY}" -R .llvmbc -R .llvmcmd -R .llvm_addrsig "--keep-global-symbols=${list}" portalock.o)
step("${AR}" rcsD libportalock.a portalock.o)

if(failure)
  message(STATUS "portalock: the static library also exports the symbols of Rust, because of ${failure}")
  configure_file("${FROM}" "${TO}" COPYONLY)
else()
  file(RENAME "${work}/libportalock.a" "${TO}")
  file(WRITE "${work}/inputs" "${inputs}")
endif()
file(REMOVE "${work}/portalock.o")
