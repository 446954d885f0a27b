# Gives advice if cargo does not run for this user. That is so under sudo if Rust comes from rustup, and
# `make install` builds first. The build still goes on, because a wrapper in place of cargo may know no --version.
#
#   cmake -DCARGO=cargo -DBUILD=build -P check-cargo.cmake
execute_process(COMMAND "${CARGO}" --version RESULT_VARIABLE status OUTPUT_QUIET)
if(NOT status EQUAL 0)
  message(NOTICE "portalock: if ${CARGO} does not run for this user, build as the user who has Rust, and then run:\n"
                 "  sudo cmake --install \"${BUILD}\"")
endif()
