# Builds the library with cargo, and installs it with everything that a C or C++ program needs to find it. Projects
# that use FetchContent or add_subdirectory get the same targets:
#
#   portalock::portalock   the shared library, or the static one without BUILD_SHARED_LIBS
#   portalock::static      the static library, with the system libraries that it needs
#
# PORTALOCK_COMMAND also builds and installs the command with its manual pages and completions. It is on by default,
# but not inside another project.
cmake_minimum_required(VERSION 3.16)

# Cargo.toml is the only place with the version.
file(STRINGS "${CMAKE_CURRENT_LIST_DIR}/Cargo.toml" version_line REGEX "^version = " LIMIT_COUNT 1)
string(REGEX MATCH "[0-9]+\\.[0-9]+\\.[0-9]+" version "${version_line}")
project(portalock VERSION ${version} LANGUAGES C
        DESCRIPTION "Distributed locks held by a live Redis subscription")

include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

# The names of the shared library, from the file to the link that linkers look for, and the libraries of the system that
# the static library needs.
set(shared_names so.${PROJECT_VERSION} so.${PROJECT_VERSION_MAJOR} so)
if(CMAKE_SYSTEM_NAME STREQUAL "Linux")
  set(native_libraries util rt pthread m dl)
elseif(CMAKE_SYSTEM_NAME STREQUAL "FreeBSD")
  set(native_libraries devstat execinfo kvm memstat procstat util rt pthread m)
elseif(CMAKE_SYSTEM_NAME STREQUAL "Darwin")
  set(shared_names ${PROJECT_VERSION}.dylib ${PROJECT_VERSION_MAJOR}.dylib dylib)
  set(native_libraries "-framework Security" "-framework CoreFoundation" iconv)
else()
  message(FATAL_ERROR "portalock: this build works on Linux, FreeBSD and macOS, not on ${CMAKE_SYSTEM_NAME}")
endif()
list(TRANSFORM shared_names PREPEND libportalock.)
list(GET shared_names 0 shared_name)
list(GET shared_names 1 soname)
list(GET shared_names 2 link_name)
set(install_name "${soname}")
if(APPLE)
  set(install_name "@rpath/${soname}")
endif()

set(top_level OFF)
if(CMAKE_SOURCE_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
  set(top_level ON)
endif()

# Another project that includes this one keeps its own default.
if(top_level)
  option(BUILD_SHARED_LIBS "Build and install the shared library" ON)
elseif(NOT DEFINED BUILD_SHARED_LIBS)
  set(BUILD_SHARED_LIBS ON)
endif()
option(PORTALOCK_BUILD_STATIC "Build and install the static library" ON)
# Another project that includes this one seldom needs the command.
option(PORTALOCK_COMMAND "Build and install the command portalock" ${top_level})
option(PORTALOCK_BUILD_EXAMPLES "Build the examples in C and C++" OFF)
option(PORTALOCK_BUILD_TESTS "Let ctest run the tests of the C and the C++ interface" OFF)
option(PORTALOCK_INSTALL "Install the library with the project" ${top_level})
# Not the default: packages must have no rpath, and glibc does not start a program with -static-pie that has one.
option(PORTALOCK_RPATH "Let programs that are linked through pkg-config remember the library's folder" OFF)
set(PORTALOCK_RUST_TARGET "" CACHE STRING "The Rust target to build for, if it is not the host")
set(PORTALOCK_CARGO_TARGET_DIR "${CMAKE_CURRENT_BINARY_DIR}/cargo" CACHE PATH
    "The target directory of cargo. Several builds may share it")
set(PORTALOCK_CARGO_ARGS "" CACHE STRING "More arguments for cargo, such as --offline")

file(STRINGS "${CMAKE_CURRENT_LIST_DIR}/Cargo.toml" rust_line REGEX "^rust-version = ")
string(REGEX MATCH "[0-9.]+" oldest_rust "${rust_line}")
find_program(CARGO cargo HINTS "$ENV{CARGO_HOME}/bin" "$ENV{HOME}/.cargo/bin")
if(NOT CARGO)
  message(FATAL_ERROR "portalock: cargo is missing; install Rust ${oldest_rust} or newer, or set CARGO to its path")
endif()
execute_process(COMMAND "${CARGO}" --version OUTPUT_VARIABLE cargo_version ERROR_QUIET)
if(cargo_version MATCHES "^cargo ([0-9.]+)" AND CMAKE_MATCH_1 VERSION_LESS oldest_rust)
  set(old_cargo "${CARGO}")
  unset(CARGO CACHE) # The next run searches again.
  message(FATAL_ERROR "portalock: ${old_cargo} has version ${CMAKE_MATCH_1}; install Rust ${oldest_rust} or newer")
endif()
if(NOT BUILD_SHARED_LIBS AND NOT PORTALOCK_BUILD_STATIC)
  message(FATAL_ERROR "portalock: there is no library to build; turn on BUILD_SHARED_LIBS or PORTALOCK_BUILD_STATIC")
endif()

# --- The build ------------------------------------------------------------------------------------

# With a generator for several configurations, all of them use the release build.
set(profile release)
set(cargo_settings)
if(CMAKE_BUILD_TYPE STREQUAL "Debug")
  set(profile debug)
elseif(NOT CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
  set(cargo_settings CARGO_PROFILE_RELEASE_DEBUG=false)
endif()
# macOS 27 refuses some libraries that Rust before 1.98 has stripped. That includes those of macros, which the compiler loads.
# Without the word "none", cargo strips whatever has no debug information.
if(APPLE OR CMAKE_HOST_APPLE OR PORTALOCK_RUST_TARGET MATCHES "-apple-")
  list(APPEND cargo_settings CARGO_PROFILE_DEV_STRIP=none CARGO_PROFILE_RELEASE_STRIP=none)
elseif(NOT CMAKE_BUILD_TYPE MATCHES "^(Debug|RelWithDebInfo)$")
  list(APPEND cargo_settings CARGO_PROFILE_RELEASE_STRIP=symbols)
endif()

set(cargo_args --locked --manifest-path "${CMAKE_CURRENT_SOURCE_DIR}/Cargo.toml")
if(profile STREQUAL "release")
  list(APPEND cargo_args --release)
endif()
set(cargo_dir "${PORTALOCK_CARGO_TARGET_DIR}")
set(assets "${cargo_dir}/portalock-assets")
# The folder below a target directory in which cargo puts its results.
set(results "${profile}")
set(target_args)
if(PORTALOCK_RUST_TARGET)
  set(target_args --target "${PORTALOCK_RUST_TARGET}")
  list(APPEND cargo_args ${target_args})
  set(results "${PORTALOCK_RUST_TARGET}/${profile}")
else()
  # This is no error, because CARGO may be a wrapper that chooses the target.
  if(CMAKE_CROSSCOMPILING)
    message(WARNING "portalock: this is a cross build, but cargo builds for this machine; set PORTALOCK_RUST_TARGET, "
                    "for example to aarch64-unknown-linux-gnu")
  endif()
  # For musl, the Rust of rustup links statically by default, and then makes no shared library.
  list(APPEND cargo_args --config [=[target.'cfg(target_env="musl")'.rustflags=["-Ctarget-feature=-crt-static"]]=])
endif()

# The tools for cmake/static-library.cmake. Those of the C compiler may be for another processor than PORTALOCK_RUST_TARGET,
# and only GNU's linker is sure to have the options.
set(processor "${CMAKE_SYSTEM_PROCESSOR}")
if(PORTALOCK_RUST_TARGET)
  string(REGEX MATCH "^[^-]+" processor "${PORTALOCK_RUST_TARGET}")
endif()
set(tools "-DLINKER=${CMAKE_LINKER}" "-DOBJCOPY=${CMAKE_OBJCOPY}" "-DAR=${CMAKE_AR}")
find_program(PORTALOCK_GNU_LD_${processor} ${processor}-linux-gnu-ld)
mark_as_advanced(PORTALOCK_GNU_LD_${processor})
if(CMAKE_SYSTEM_NAME STREQUAL "Linux" AND PORTALOCK_GNU_LD_${processor} MATCHES "^(.*)ld$")
  set(tools "-DLINKER=${CMAKE_MATCH_1}ld" "-DOBJCOPY=${CMAKE_MATCH_1}objcopy" "-DAR=${CMAKE_MATCH_1}ar")
endif()

# Link-time optimisation has two drawbacks. The library then shares no compiled code with the command, so building both takes
# much longer. And the static library links beside another Rust library only if the tools can hide its symbols, so they are
# tried on an empty object for the Rust target.
set(lto_by_default OFF)
if(NOT PORTALOCK_COMMAND AND NOT DEFINED PORTALOCK_LTO)
  get_filename_component(rust_bin "${CARGO}" DIRECTORY)
  find_program(PORTALOCK_RUSTC rustc HINTS "${rust_bin}")
  mark_as_advanced(PORTALOCK_RUSTC)
  set(probe "${CMAKE_CURRENT_BINARY_DIR}/CMakeFiles/portalock_probe")
  file(REMOVE_RECURSE "${probe}")
  file(WRITE "${probe}/empty.rs" "")
  # A parent project may have made every failed command an error.
  set(CMAKE_EXECUTE_PROCESS_COMMAND_ERROR_IS_FATAL NONE)
  execute_process(COMMAND "${PORTALOCK_RUSTC}" --crate-type lib --emit obj ${target_args} empty.rs
                  WORKING_DIRECTORY "${probe}" ERROR_QUIET)
  execute_process(COMMAND "${CMAKE_COMMAND}" "-DFROM=${probe}/empty.o" "-DTO=${probe}/empty.a" ${tools}
                          -P "${CMAKE_CURRENT_SOURCE_DIR}/cmake/static-library.cmake"
                  OUTPUT_VARIABLE complaint ERROR_VARIABLE complaint)
  if(complaint STREQUAL "")
    set(lto_by_default ON)
  endif()
endif()
option(PORTALOCK_LTO "Build the library with link-time optimisation, except in a debug build" ${lto_by_default})

set(cargo_commands)
# Appends a run of cargo with this target directory and these arguments to cargo_commands.
function(add_cargo_command target_dir)
  set(cargo_commands ${cargo_commands}
      COMMAND "${CMAKE_COMMAND}" -E env "CARGO_TARGET_DIR=${target_dir}" ${cargo_settings}
              "${CARGO}" ${ARGN} ${cargo_args} ${PORTALOCK_CARGO_ARGS}
      PARENT_SCOPE)
endfunction()

set(command_args)
if(PORTALOCK_COMMAND)
  set(command_args --bin portalock --features command)
  list(APPEND cargo_settings "PORTALOCK_ASSETS=${assets}")
endif()
if(PORTALOCK_LTO AND profile STREQUAL "release")
  # Cargo ignores the setting `lto` for a library whose crate types include rlib, so this run leaves that type out. It has
  # its own target directory, because it would otherwise replace the command's copy of the library in each build.
  set(built "${cargo_dir}/lto/${results}")
  add_cargo_command("${cargo_dir}/lto" rustc --lib --crate-type cdylib --crate-type staticlib)
  if(PORTALOCK_COMMAND)
    add_cargo_command("${cargo_dir}" build ${command_args})
  endif()
else()
  set(built "${cargo_dir}/${results}")
  add_cargo_command("${cargo_dir}" build --lib ${command_args})
endif()

set(include_dir "${CMAKE_CURRENT_SOURCE_DIR}/include")
set(library_dir "${CMAKE_CURRENT_BINARY_DIR}/lib")
set(shared "${library_dir}/${shared_name}")
set(static "${library_dir}/libportalock.a")

# This runs with every build, because only cargo knows whether its output is up to date.
add_custom_target(portalock_build ALL
  COMMAND "${CMAKE_COMMAND}" "-DCARGO=${CARGO}" "-DBUILD=${CMAKE_BINARY_DIR}"
          -P "${CMAKE_CURRENT_SOURCE_DIR}/cmake/check-cargo.cmake"
  ${cargo_commands}
  COMMAND "${CMAKE_COMMAND}" -E make_directory "${library_dir}"
  COMMAND "${CMAKE_COMMAND}" -E copy_if_different "${built}/${link_name}" "${shared}"
  COMMAND "${CMAKE_COMMAND}" -E create_symlink "${shared_name}" "${library_dir}/${soname}"
  COMMAND "${CMAKE_COMMAND}" -E create_symlink "${soname}" "${library_dir}/${link_name}"
  COMMAND "${CMAKE_COMMAND}" "-DFROM=${built}/libportalock.a" "-DTO=${static}" ${tools}
          -P "${CMAKE_CURRENT_SOURCE_DIR}/cmake/static-library.cmake"
  BYPRODUCTS "${shared}" "${static}"
  COMMENT "Building portalock with cargo"
  VERBATIM)

# portalock.hpp needs C++17. In a folder without a C++ compiler, CMake would fail on that feature.
set(cxx_standard "$<$<BOOL:$<CXX_COMPILER_ID>>:cxx_std_17>")

add_library(portalock_static STATIC IMPORTED GLOBAL)
add_dependencies(portalock_static portalock_build)
set_target_properties(portalock_static PROPERTIES
  IMPORTED_LOCATION "${static}"
  INTERFACE_COMPILE_FEATURES "${cxx_standard}"
  INTERFACE_INCLUDE_DIRECTORIES "${include_dir}"
  INTERFACE_LINK_LIBRARIES "${native_libraries}")
add_library(portalock::static ALIAS portalock_static)

if(BUILD_SHARED_LIBS)
  add_library(portalock_shared SHARED IMPORTED GLOBAL)
  add_dependencies(portalock_shared portalock_build)
  set_target_properties(portalock_shared PROPERTIES
    IMPORTED_LOCATION "${shared}"
    IMPORTED_SONAME "${install_name}"
    INTERFACE_COMPILE_FEATURES "${cxx_standard}"
    INTERFACE_INCLUDE_DIRECTORIES "${include_dir}")
  add_library(portalock::portalock ALIAS portalock_shared)
else()
  add_library(portalock::portalock ALIAS portalock_static)
endif()

# --- Installation ---------------------------------------------------------------------------------

if(PORTALOCK_INSTALL)
  if(BUILD_SHARED_LIBS)
    install(PROGRAMS "${shared}" DESTINATION "${CMAKE_INSTALL_LIBDIR}")
    install(FILES "${library_dir}/${soname}" "${library_dir}/${link_name}"
            DESTINATION "${CMAKE_INSTALL_LIBDIR}")
    install(FILES packaging/suppressions/portalock-tsan.supp packaging/suppressions/portalock-valgrind.supp
            DESTINATION "${CMAKE_INSTALL_DATADIR}/portalock")
  endif()
  if(PORTALOCK_BUILD_STATIC)
    install(FILES "${static}" DESTINATION "${CMAKE_INSTALL_LIBDIR}")
  endif()
  install(FILES include/portalock.h include/portalock.hpp
          DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}")
  install(FILES LICENSE DESTINATION "${CMAKE_INSTALL_DOCDIR}")
  if(PORTALOCK_COMMAND)
    install(PROGRAMS "${cargo_dir}/${results}/portalock" DESTINATION "${CMAKE_INSTALL_BINDIR}")
    install(DIRECTORY "${assets}/" DESTINATION "${CMAKE_INSTALL_MANDIR}/man1"
            FILES_MATCHING PATTERN "*.1")
    # Each shell searches these folders. bash needs a file with the name of the command.
    set(data_dir "${CMAKE_INSTALL_DATAROOTDIR}")
    install(FILES "${assets}/portalock.bash" RENAME portalock
            DESTINATION "${data_dir}/bash-completion/completions")
    install(FILES "${assets}/_portalock" DESTINATION "${data_dir}/zsh/site-functions")
    install(FILES "${assets}/portalock.fish" DESTINATION "${data_dir}/fish/vendor_completions.d")
  endif()

  # The CMake package and the pkg-config files find the prefix relative to their own place, so that an installation can
  # be moved.
  set(package_dir "${CMAKE_INSTALL_LIBDIR}/cmake/portalock")
  configure_package_config_file(cmake/portalockConfig.cmake.in portalockConfig.cmake
    INSTALL_DESTINATION "${package_dir}"
    PATH_VARS CMAKE_INSTALL_LIBDIR CMAKE_INSTALL_INCLUDEDIR)
  write_basic_package_version_file(portalockConfigVersion.cmake COMPATIBILITY SameMajorVersion)
  install(FILES "${CMAKE_CURRENT_BINARY_DIR}/portalockConfig.cmake"
                "${CMAKE_CURRENT_BINARY_DIR}/portalockConfigVersion.cmake"
          DESTINATION "${package_dir}")

  file(RELATIVE_PATH up "${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig" "${CMAKE_INSTALL_PREFIX}")
  string(REGEX REPLACE "/$" "" up "${up}")
  file(RELATIVE_PATH pc_libdir "${CMAKE_INSTALL_PREFIX}" "${CMAKE_INSTALL_FULL_LIBDIR}")
  file(RELATIVE_PATH pc_includedir "${CMAKE_INSTALL_PREFIX}" "${CMAKE_INSTALL_FULL_INCLUDEDIR}")
  list(TRANSFORM native_libraries PREPEND -l REGEX "^[^-]" OUTPUT_VARIABLE native_flags)
  list(JOIN native_flags " " native_flags)
  set(private "${native_flags}")
  set(public)
  if(NOT BUILD_SHARED_LIBS)
    # Without a shared library, every program links the static one, and needs all of its system libraries.
    set(public " ${private}")
    set(private)
  elseif(PORTALOCK_RPATH)
    set(public " -Wl,-rpath,\${libdir}")
  endif()
  configure_file(cmake/portalock.pc.in portalock.pc @ONLY)
  install(FILES "${CMAKE_CURRENT_BINARY_DIR}/portalock.pc"
          DESTINATION "${CMAKE_INSTALL_LIBDIR}/pkgconfig")
  # macOS does not split an rpath at colons.
  if(BUILD_SHARED_LIBS AND PORTALOCK_RPATH AND NOT APPLE)
    configure_file(cmake/plain-rpath.cmake.in plain-rpath.cmake @ONLY)
    install(SCRIPT "${CMAKE_CURRENT_BINARY_DIR}/plain-rpath.cmake")
  endif()
  if(PORTALOCK_BUILD_STATIC)
    # With this flag a program needs no libgcc_s. Compilers without libgcc, as on macOS and FreeBSD, refuse it or warn.
    set(static_unwinder)
    if(CMAKE_SYSTEM_NAME STREQUAL "Linux")
      include(CheckCSourceCompiles)
      include(CMakePushCheckState)
      cmake_push_check_state(RESET)
      set(CMAKE_REQUIRED_LINK_OPTIONS -Werror -static-libgcc)
      check_c_source_compiles("int main(void) { return 0; }" PORTALOCK_HAS_STATIC_LIBGCC)
      cmake_pop_check_state()
      if(PORTALOCK_HAS_STATIC_LIBGCC)
        set(static_unwinder " -static-libgcc")
      endif()
    endif()
    configure_file(cmake/portalock-static.pc.in portalock-static.pc @ONLY)
    install(FILES "${CMAKE_CURRENT_BINARY_DIR}/portalock-static.pc"
            DESTINATION "${CMAKE_INSTALL_LIBDIR}/pkgconfig")
  endif()

  if(NOT CMAKE_CROSSCOMPILING)
    configure_file(cmake/after-install.cmake.in after-install.cmake @ONLY)
    install(SCRIPT "${CMAKE_CURRENT_BINARY_DIR}/after-install.cmake")
  endif()
endif()

# --- Examples and tests ---------------------------------------------------------------------------

if(PORTALOCK_BUILD_EXAMPLES OR PORTALOCK_BUILD_TESTS)
  enable_language(CXX)
  find_package(Threads REQUIRED)
endif()

function(portalock_program name)
  add_executable(${name} ${ARGN})
  target_link_libraries(${name} PRIVATE portalock::portalock Threads::Threads)
  target_compile_definitions(${name} PRIVATE _GNU_SOURCE)
  target_compile_options(${name} PRIVATE -Wall -Wextra)
  set_target_properties(${name} PROPERTIES C_STANDARD 11 CXX_STANDARD 17 CXX_STANDARD_REQUIRED ON)
endfunction()

if(PORTALOCK_BUILD_EXAMPLES)
  file(GLOB sources CONFIGURE_DEPENDS examples/c/*.c examples/cpp/*.cpp)
  foreach(source IN LISTS sources)
    get_filename_component(name "${source}" NAME_WE)
    get_filename_component(language "${source}" EXT)
    string(SUBSTRING "${language}" 1 -1 language)
    portalock_program(portalock_${language}_${name} "${source}")
  endforeach()
endif()

if(PORTALOCK_BUILD_TESTS)
  enable_testing()
  portalock_program(portalock_test_header tests/cpp/alone.cpp tests/cpp/other.cpp)
  add_test(NAME portalock_header COMMAND portalock_test_header)
  # These tests start their own servers, and compile the programs that they run.
  add_test(NAME portalock_interfaces
    COMMAND "${CMAKE_COMMAND}" -E env "CARGO_TARGET_DIR=${cargo_dir}"
            "${CARGO}" test --locked --features all-tests --test programs ${PORTALOCK_CARGO_ARGS} -- c_api:: cpp_api::
    WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}")
endif()
