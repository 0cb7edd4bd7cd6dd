# Runs the compiler through ccache where that is installed.

# Looked for once in the life of a build directory: with another launcher everything would be built again.
if(NOT DEFINED CACHE{CONCLAVE_LAUNCHER})
  find_program(CCACHE ccache)
  if(NOT CCACHE)
    set(CCACHE "")
  endif()
  set(CONCLAVE_LAUNCHER "${CCACHE}" CACHE STRING "What runs the compiler: ccache, or nothing")
endif()

if(CONCLAVE_LAUNCHER)
  set(CMAKE_CXX_COMPILER_LAUNCHER env
    # With relative paths, all checkouts share their objects, and so does the copy that tools/planted.py makes.
    CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1
    # Without this, ccache leaves alone every file that uses a precompiled header.
    CCACHE_SLOPPINESS=pch_defines,time_macros
    # A miss costs no extra run of the preprocessor, and a precompiled header of 100 MB is hashed only once.
    CCACHE_DEPEND=1 CCACHE_INODECACHE=1
    ${CONCLAVE_LAUNCHER})
endif()
