# An overlay port. It builds the checkout that contains it.
get_filename_component(SOURCE_PATH "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)

find_program(CARGO cargo HINTS "$ENV{CARGO_HOME}/bin" "$ENV{HOME}/.cargo/bin")
if(NOT CARGO)
  message(FATAL_ERROR "portalock: cargo is missing; install Rust 1.100 or newer, as https://rustup.rs says")
endif()

vcpkg_check_features(OUT_FEATURE_OPTIONS options FEATURES tools PORTALOCK_COMMAND)
if(VCPKG_LIBRARY_LINKAGE STREQUAL "dynamic")
  list(APPEND options -DPORTALOCK_BUILD_STATIC=OFF)
endif()
# Elsewhere CMake may be unable to hide Rust's symbols, and a static library with LTO would clash with other Rust libraries.
if(VCPKG_TARGET_IS_LINUX OR VCPKG_LIBRARY_LINKAGE STREQUAL "dynamic")
  list(APPEND options -DPORTALOCK_LTO=ON)
endif()
vcpkg_cmake_configure(SOURCE_PATH "${SOURCE_PATH}" OPTIONS ${options} "-DCARGO=${CARGO}")
vcpkg_cmake_install()
vcpkg_cmake_config_fixup(CONFIG_PATH lib/cmake/portalock)
vcpkg_fixup_pkgconfig()
if("tools" IN_LIST FEATURES)
  vcpkg_copy_tools(TOOL_NAMES portalock AUTO_CLEAN)
endif()

file(REMOVE_RECURSE "${CURRENT_PACKAGES_DIR}/debug/include" "${CURRENT_PACKAGES_DIR}/debug/share")
file(INSTALL "${CMAKE_CURRENT_LIST_DIR}/usage" DESTINATION "${CURRENT_PACKAGES_DIR}/share/${PORT}")
vcpkg_install_copyright(FILE_LIST "${SOURCE_PATH}/LICENSE")
