# Compiles the files of a target in batches (a unity build). For each file that sees protobuf's messages or the replica,
# g++ spends seconds on instantiating the same templates, which no precompiled header saves. A batch does that once.
#
# Files of one batch share their unnamed namespace. If the compiler reports a redefinition there, give the thing a more
# specific name. A name that many files define for themselves can be listed under PRIVATE_NAMES, if no header uses it.
# A file with flags of its own belongs under APART.
#
# CMake's own UNITY_BUILD writes absolute paths into its batches, so ccache would not recognise them in another checkout.

# With more, a compiler would need over 2 GB of memory.
set(CONCLAVE_BATCH_FILES_MAX 40)

# conclave_batch(TARGET [PRIVATE_NAMES name ...] [APART file ...]): the target's files stay its sources, but are compiled
# only through their batches, which are of equal length. Generated files, whose paths are absolute, stay apart.
function(conclave_batch target)
  cmake_parse_arguments(ARG "" "" "PRIVATE_NAMES;APART" ${ARGN})
  get_target_property(files ${target} SOURCES)
  list(REMOVE_ITEM files "" ${ARG_APART})
  list(FILTER files EXCLUDE REGEX "^/")
  list(LENGTH files count)
  if(count LESS 2 OR NOT CONCLAVE_BATCHED)
    return()
  endif()
  math(EXPR batches "(${count} + ${CONCLAVE_BATCH_FILES_MAX} - 1) / ${CONCLAVE_BATCH_FILES_MAX}")
  math(EXPR length "(${count} + ${batches} - 1) / ${batches}")
  set(number 0)
  while(files)
    list(SUBLIST files 0 ${length} members)
    list(REMOVE_ITEM files ${members})
    set(text "")
    foreach(member IN LISTS members)
      file(RELATIVE_PATH path ${PROJECT_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/${member})
      string(MAKE_C_IDENTIFIER ${member} suffix)
      foreach(name IN LISTS ARG_PRIVATE_NAMES)
        string(APPEND text "#undef ${name}\n#define ${name} ${name}_of_${suffix}\n")
      endforeach()
      string(APPEND text "#include \"${path}\"\n")
    endforeach()
    math(EXPR number "${number} + 1")
    set(batch ${CMAKE_CURRENT_BINARY_DIR}/${target}_batch${number}.cc)
    file(CONFIGURE OUTPUT ${batch} CONTENT "${text}")
    target_sources(${target} PRIVATE ${batch})
    set_source_files_properties(${members} PROPERTIES HEADER_FILE_ONLY TRUE)
    # g++ takes an included file for a header, where a member of a type from an unnamed namespace would be a mistake.
    set_source_files_properties(${batch} PROPERTIES COMPILE_OPTIONS $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
  endwhile()
endfunction()
