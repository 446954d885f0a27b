# Defines portalock::portalock and portalock::static after `cargo cinstall`. cargo-c does not tell CMake where it has
# installed the libraries, so this file searches its own prefix.
get_filename_component(_portalock_prefix "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)

function(_portalock_find variable name)
  find_library(${variable} NAMES "${name}" PATHS "${_portalock_prefix}" NO_DEFAULT_PATH
               PATH_SUFFIXES lib "lib/${CMAKE_LIBRARY_ARCHITECTURE}" lib64)
  mark_as_advanced(${variable})
endfunction()

_portalock_find(PORTALOCK_SHARED_LIBRARY "libportalock${CMAKE_SHARED_LIBRARY_SUFFIX}")
_portalock_find(PORTALOCK_STATIC_LIBRARY libportalock.a)

set(_portalock_native util rt pthread m dl)
if(CMAKE_SYSTEM_NAME STREQUAL "FreeBSD")
  set(_portalock_native devstat execinfo kvm memstat procstat util rt pthread m)
elseif(APPLE)
  set(_portalock_native "-framework Security" "-framework CoreFoundation" iconv)
endif()

# portalock.hpp needs C++17. In a folder without a C++ compiler, CMake would fail on that feature.
set(_portalock_cxx "$<$<BOOL:$<CXX_COMPILER_ID>>:cxx_std_17>")

if(PORTALOCK_STATIC_LIBRARY AND NOT TARGET portalock::static)
  add_library(portalock::static STATIC IMPORTED)
  set_target_properties(portalock::static PROPERTIES
    IMPORTED_LOCATION "${PORTALOCK_STATIC_LIBRARY}"
    INTERFACE_COMPILE_FEATURES "${_portalock_cxx}"
    INTERFACE_INCLUDE_DIRECTORIES "${_portalock_prefix}/include"
    INTERFACE_LINK_LIBRARIES "${_portalock_native}")
endif()
if(PORTALOCK_SHARED_LIBRARY AND NOT TARGET portalock::portalock)
  add_library(portalock::portalock SHARED IMPORTED)
  set_target_properties(portalock::portalock PROPERTIES
    IMPORTED_LOCATION "${PORTALOCK_SHARED_LIBRARY}"
    INTERFACE_COMPILE_FEATURES "${_portalock_cxx}"
    INTERFACE_INCLUDE_DIRECTORIES "${_portalock_prefix}/include")
elseif(TARGET portalock::static AND NOT TARGET portalock::portalock)
  add_library(portalock::portalock INTERFACE IMPORTED)
  set_target_properties(portalock::portalock PROPERTIES
    INTERFACE_LINK_LIBRARIES portalock::static)
endif()

if(NOT TARGET portalock::portalock)
  set(portalock_FOUND FALSE)
  set(portalock_NOT_FOUND_MESSAGE "there is no libportalock below ${_portalock_prefix}; run `cargo cinstall` again")
endif()
unset(_portalock_cxx)
unset(_portalock_native)
unset(_portalock_prefix)
