# What every folder's CMakeLists.txt is written in: one static library per folder, its tests in one binary beside it.
include(GoogleTest)

add_library(conclave_options INTERFACE)
target_include_directories(conclave_options INTERFACE ${PROJECT_SOURCE_DIR}/src ${PROJECT_SOURCE_DIR})
target_compile_options(conclave_options INTERFACE
  -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wnon-virtual-dtor -Woverloaded-virtual -Wimplicit-fallthrough
  # Designated initialisers leave fields at their defaults on purpose.
  -Wno-missing-field-initializers
  # Part of -Wconversion for clang, not for g++; the strong types guard the signs that matter.
  -Wno-sign-conversion
  -fno-omit-frame-pointer -fstack-protector-strong)
target_compile_definitions(conclave_options INTERFACE _GLIBCXX_ASSERTIONS)
if(CONCLAVE_WARNINGS_AS_ERRORS)
  target_compile_options(conclave_options INTERFACE -Werror)
endif()
if(CONCLAVE_SANITIZE)
  target_compile_options(conclave_options INTERFACE -fsanitize=${CONCLAVE_SANITIZE} -fno-sanitize-recover=all)
  target_link_options(conclave_options INTERFACE -fsanitize=${CONCLAVE_SANITIZE})
endif()

# What a server allocates with (docs/internals/dependencies.md). Sanitizers bring their own.
add_library(conclave_allocator INTERFACE)
if(PROJECT_IS_TOP_LEVEL AND NOT CONCLAVE_SANITIZE)
  # The archive: nothing more to install beside the binary.
  find_library(CONCLAVE_TCMALLOC libtcmalloc_minimal.a REQUIRED)
  target_link_libraries(conclave_allocator INTERFACE ${CONCLAVE_TCMALLOC})
endif()

# Where CONCLAVE_PRECOMPILED is on, of a target with so many sources that it pays: what nearly all of them include.
function(conclave_precompile name sources headers)
  list(LENGTH sources count)
  if(CONCLAVE_PRECOMPILED AND count GREATER 4)
    list(TRANSFORM headers REPLACE "(.+)" "<\\1>")
    target_precompile_headers(${name} PRIVATE ${PROJECT_SOURCE_DIR}/cmake/precompiled.h ${headers})
  endif()
endfunction()

# conclave_library(NAME SOURCES a.cc ... DEPENDS conclave_base ...)
function(conclave_library name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPENDS;PRECOMPILES" ${ARGN})
  add_library(${name} STATIC ${ARG_SOURCES})
  target_link_libraries(${name} PUBLIC conclave_options ${ARG_DEPENDS})
  conclave_precompile(${name} "${ARG_SOURCES}" "${ARG_PRECOMPILES}")
endfunction()

# conclave_test(NAME SOURCES a_test.cc ... DEPENDS ... [TIMEOUT seconds] [LABELS l] [WORKING_DIRECTORY d] [CPU_BOUND])
# One GoogleTest binary; ctest sees each of its tests.
function(conclave_test name)
  if(NOT CONCLAVE_TESTS OR (CONCLAVE_SANITIZE STREQUAL "thread" AND NOT CMAKE_CURRENT_SOURCE_DIR MATCHES "/(net|client|server|cli)$"))
    return()
  endif()
  cmake_parse_arguments(ARG "CPU_BOUND" "TIMEOUT;WORKING_DIRECTORY" "SOURCES;DEPENDS;LABELS;PRECOMPILES" ${ARGN})
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 300)
  endif()
  if(NOT ARG_WORKING_DIRECTORY)
    set(ARG_WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
  endif()
  add_executable(${name} ${ARG_SOURCES})
  target_link_libraries(${name} PRIVATE ${ARG_DEPENDS} GTest::gtest GTest::gtest_main)
  # Optimising instrumented test code takes far longer than running it. The libraries under test stay optimised.
  if(CONCLAVE_SANITIZE AND NOT ARG_CPU_BOUND)
    target_compile_options(${name} PRIVATE -O0)
  endif()
  list(PREPEND ARG_PRECOMPILES gtest/gtest.h)
  conclave_precompile(${name} "${ARG_SOURCES}" "${ARG_PRECOMPILES}")
  gtest_discover_tests(${name} DISCOVERY_MODE PRE_TEST WORKING_DIRECTORY ${ARG_WORKING_DIRECTORY}
    TEST_PREFIX "${name}." PROPERTIES TIMEOUT ${ARG_TIMEOUT} LABELS "${ARG_LABELS}")
endfunction()

# conclave_binary(NAME SOURCES ... DEPENDS ...): an executable directly in build/<preset>/.
function(conclave_binary name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPENDS;PRECOMPILES" ${ARGN})
  add_executable(${name} ${ARG_SOURCES})
  target_link_libraries(${name} PRIVATE conclave_options ${ARG_DEPENDS})
  conclave_precompile(${name} "${ARG_SOURCES}" "${ARG_PRECOMPILES}")
endfunction()

# conclave_fuzz(NAME SOURCES ... DEPENDS ...): with CONCLAVE_FUZZ a libFuzzer target; otherwise the same code replays the
# corpus (fuzz/corpus/NAME) as a test of the one build.
function(conclave_fuzz name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPENDS" ${ARGN})
  if(CONCLAVE_FUZZ)
    add_executable(${name} ${ARG_SOURCES})
    target_link_libraries(${name} PRIVATE conclave_options ${ARG_DEPENDS} -fsanitize=fuzzer)
    if(NOT TARGET fuzzers)
      add_custom_target(fuzzers)
    endif()
    add_dependencies(fuzzers ${name})
  else()
    add_executable(${name} ${ARG_SOURCES})
    target_link_libraries(${name} PRIVATE conclave_options ${ARG_DEPENDS} conclave_fuzz_replay)
    add_test(NAME ${name}.corpus COMMAND ${name} ${PROJECT_SOURCE_DIR}/fuzz/corpus/${name})
  endif()
endfunction()
