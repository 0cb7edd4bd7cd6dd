# Compiles the files of a library in batches (a unity build). For each file that sees protobuf's messages or the replica,
# g++ spends seconds on instantiating the same templates, which no precompiled header saves. A batch does that once.
#
# Files of one batch share their unnamed namespace. If the compiler reports a redefinition there, give the thing a more
# specific name, or list one of the files under APART. A file with REACHED in an inline function belongs there too.
#
# CMake's own UNITY_BUILD writes absolute paths into its batches, so ccache would not recognise them in another checkout.
set(CONCLAVE_BATCH_FILES_MAX 10)

# conclave_batch(TARGET FILE ...): the files stay sources of the target, but are compiled only through their batches.
function(conclave_batch target)
  set(files ${ARGN})
  set(number 0)
  while(files)
    list(SUBLIST files 0 ${CONCLAVE_BATCH_FILES_MAX} members)
    list(REMOVE_ITEM files ${members})
    set(text "")
    foreach(member IN LISTS members)
      file(RELATIVE_PATH path ${PROJECT_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/${member})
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
