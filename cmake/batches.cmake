# Compiles the files of a target in batches (a unity build). For each file that sees protobuf's messages or the replica,
# g++ spends seconds on instantiating the same templates, which no precompiled header saves. A batch does that once.
#
# Files of one batch share their unnamed namespace. If the compiler reports a redefinition there, give the thing a more
# specific name, move one of the files to another batch, or list it under APART. A file with REACHED in an inline function
# belongs there too. A name that many files define for themselves can be listed under PRIVATE_NAMES, if no header uses it.
#
# CMake's own UNITY_BUILD writes absolute paths into its batches, so ccache would not recognise them in another checkout.
set(CONCLAVE_BATCH_FILES_MAX 10)

# conclave_batch(TARGET [BATCHED [PRIVATE_NAMES name ...] [APART file ...]]): the target's files stay its sources, but are
# compiled only through their batches.
function(conclave_batch target)
  cmake_parse_arguments(ARG "BATCHED" "" "PRIVATE_NAMES;APART" ${ARGN})
  if(NOT ARG_BATCHED OR NOT CONCLAVE_BATCHED)
    return()
  endif()
  get_target_property(files ${target} SOURCES)
  list(REMOVE_ITEM files "" ${ARG_APART})
  set(number 0)
  while(files)
    list(SUBLIST files 0 ${CONCLAVE_BATCH_FILES_MAX} members)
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
