# A project that uses the library. HOW says how it finds the library.
cmake_minimum_required(VERSION 3.16)
project(consumer C CXX)

if(HOW STREQUAL "find_package")
  find_package(portalock ${WANTED} REQUIRED)
elseif(HOW STREQUAL "add_subdirectory")
  add_subdirectory("${PORTALOCK_SOURCE}" portalock)
elseif(HOW STREQUAL "FetchContent")
  include(FetchContent)
  # The sources are already there: the test sets FETCHCONTENT_SOURCE_DIR_PORTALOCK.
  FetchContent_Declare(portalock GIT_REPOSITORY "of nobody" GIT_TAG none)
  FetchContent_MakeAvailable(portalock)
else()
  message(FATAL_ERROR "HOW is ${HOW}")
endif()

if(DEFINED BUILD_SHARED_LIBS OR DEFINED CACHE{BUILD_SHARED_LIBS})
  message(FATAL_ERROR "the library has changed BUILD_SHARED_LIBS of this project")
endif()

# The default of clang 14. The targets have to raise it.
set(CMAKE_CXX_STANDARD 14)
foreach(language c cpp)
  add_executable(consumer_${language} consumer.${language})
  target_link_libraries(consumer_${language} PRIVATE portalock::portalock)
  add_executable(consumer_static_${language} consumer.${language})
  target_link_libraries(consumer_static_${language} PRIVATE portalock::static)
endforeach()
