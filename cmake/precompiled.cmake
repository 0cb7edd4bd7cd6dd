# Precompiled headers. Parsing the headers of libraries is about half of a compiler's work here, so targets share that
# work: the product uses one precompiled header, and the tests, which are not optimised, another.

# conclave_precompile(TARGET product|tests [HEADER ...])
# A target that names headers of ours gets a precompiled header of its own. That pays only if it has many files and
# nearly all of them include those headers, because g++ instantiates their templates again for every file.
function(conclave_precompile target kind)
  if(NOT CONCLAVE_PRECOMPILED)
    return()
  endif()
  target_include_directories(${target} SYSTEM PRIVATE ${Protobuf_INCLUDE_DIRS})
  if(ARGN)
    conclave_list_precompiled(${target} ${kind} ${ARGN})
    return()
  endif()
  set(shared conclave_precompiled_${kind})
  if(NOT TARGET ${shared})
    file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/gen/empty.cc CONTENT "")
    add_library(${shared} OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/gen/empty.cc)
    target_link_libraries(${shared} PRIVATE conclave_options fmt::fmt protobuf::libprotobuf)
    if(kind STREQUAL tests)
      target_link_libraries(${shared} PRIVATE GTest::gtest)
      target_compile_options(${shared} PRIVATE -O0)
    endif()
    conclave_list_precompiled(${shared} ${kind})
  endif()
  if(kind STREQUAL tests)
    target_link_libraries(${target} PRIVATE GTest::gtest)
  endif()
  target_precompile_headers(${target} REUSE_FROM ${shared})
endfunction()

function(conclave_list_precompiled target kind)
  set(headers cmake/precompiled.h ${ARGN})
  if(kind STREQUAL tests)
    list(APPEND headers gtest/gtest.h)
  endif()
  # In angle brackets CMake writes no absolute path, so ccache recognises the header in another checkout.
  list(TRANSFORM headers REPLACE "(.+)" "<\\1>")
  target_precompile_headers(${target} PRIVATE ${headers})
  # clang would otherwise refuse a header from ccache, because the files in this checkout have other times.
  target_compile_options(${target} PRIVATE "$<$<CXX_COMPILER_ID:Clang>:SHELL:-Xclang -fno-pch-timestamp>")
endfunction()
