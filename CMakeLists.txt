# twofold: multi-transport relay node with redundant paths.
#
# Options: TF_WERROR (off) warnings are errors; TF_SANITIZE (off) AddressSanitizer and UndefinedBehaviorSanitizer;
# TF_TESTS (on) unit tests, simulator, harness. Each folder has its own CMakeLists.txt with an explicit source list.
cmake_minimum_required(VERSION 3.18)
project(twofold VERSION 0.4.0 LANGUAGES C)

option(TF_WERROR "Treat warnings as errors" OFF)
option(TF_SANITIZE "Build with AddressSanitizer and UndefinedBehaviorSanitizer" OFF)
option(TF_TESTS "Build the tests and their tools" ON)

if(NOT CMAKE_BUILD_TYPE AND NOT CMAKE_CONFIGURATION_TYPES)
    set(CMAKE_BUILD_TYPE Release CACHE STRING "Build type" FORCE)
endif()
set(CMAKE_C_STANDARD 11)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
# Assertions stay on in every build.
foreach(type RELEASE RELWITHDEBINFO MINSIZEREL)
    string(REPLACE "-DNDEBUG" "" CMAKE_C_FLAGS_${type} "${CMAKE_C_FLAGS_${type}}")
endforeach()
string(REPLACE "-O3" "-O2" CMAKE_C_FLAGS_RELEASE "${CMAKE_C_FLAGS_RELEASE}")

list(APPEND CMAKE_MODULE_PATH "${PROJECT_SOURCE_DIR}/.cmake")
include(GNUInstallDirs)
include(TwofoldCommit)
include(TwofoldFlags)
include(TwofoldPackages)
include(TwofoldTargets)

configure_file(proto/version.h.in generated/proto/version.h @ONLY)

tf_require(OPENSSL libssl-dev openssl>=3.0)
tf_require(CARES libc-ares-dev libcares>=1.16)
tf_require(EVENT libevent-dev libevent_core>=2.1.8 libevent_extra)
tf_require(MSGPACK libmsgpack-dev msgpack|msgpack-c)
tf_require(XXHASH libxxhash-dev libxxhash>=0.8)
tf_require(ZSTD libzstd-dev libzstd>=1.4)
tf_require(INIH libinih-dev inih)
tf_require(SQLITE libsqlite3-dev sqlite3>=3.37)
find_package(Threads REQUIRED)

add_subdirectory(proto)
add_subdirectory(dedup)
add_subdirectory(handshake)
add_subdirectory(paths)
add_subdirectory(node)
include(TwofoldLibrary)
add_subdirectory(deploy)
if(TF_TESTS) # The simulations run threads as coroutines, which musl does not provide.
    include(CheckFunctionExists)
    check_function_exists(makecontext TF_HAS_MAKECONTEXT)
    if(NOT TF_HAS_MAKECONTEXT)
        message(STATUS "The C library has no makecontext: the tests are not built")
    endif()
endif()
if(TF_TESTS AND TF_HAS_MAKECONTEXT)
    tf_require(CHECK check check)
    enable_testing()
    add_subdirectory(tests)
endif()
