# Precompiled headers. Parsing the headers of libraries is a large part of a compiler's work here, so targets share that
# work: the product uses one precompiled header, and the tests, which are not optimised, another.

# conclave_precompile(TARGET product|tests)
function(conclave_precompile target kind)
  if(NOT CONCLAVE_PRECOMPILED)
    return()
  endif()
  set(shared conclave_precompiled_${kind})
  if(NOT TARGET ${shared})
    file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/gen/empty.cc CONTENT "")
    add_library(${shared} OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/gen/empty.cc)
    target_link_libraries(${shared} PRIVATE conclave_options fmt::fmt protobuf::libprotobuf)
    # In angle brackets CMake writes no absolute path, so ccache recognises the header in another checkout.
    target_precompile_headers(${shared} PRIVATE <cmake/precompiled.h>)
    # clang would otherwise refuse a header from ccache, because the files in this checkout have other times.
    target_compile_options(${shared} PRIVATE "$<$<CXX_COMPILER_ID:Clang>:SHELL:-Xclang -fno-pch-timestamp>")
    if(kind STREQUAL tests)
      target_link_libraries(${shared} PRIVATE GTest::gtest)
      target_compile_options(${shared} PRIVATE -O0)
      target_precompile_headers(${shared} PRIVATE <gtest/gtest.h>)
    endif()
  endif()
  if(kind STREQUAL tests)
    target_link_libraries(${target} PRIVATE GTest::gtest)
  endif()
  target_include_directories(${target} SYSTEM PRIVATE ${Protobuf_INCLUDE_DIRS})
  target_precompile_headers(${target} REUSE_FROM ${shared})
endfunction()
