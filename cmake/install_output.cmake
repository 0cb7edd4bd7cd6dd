# Runs during `cmake --install`: installs what `program` prints for `arguments` as the file `path` below the prefix.
# In a cross build, `program` is a list that starts with the emulator.
# The files are generated this late so that building the target `conclave` is enough to install it.
cmake_path(ABSOLUTE_PATH path BASE_DIRECTORY "${CMAKE_INSTALL_PREFIX}")
cmake_path(GET path PARENT_PATH directory)
message(STATUS "Installing: $ENV{DESTDIR}${path}")
# Unlike MAKE_DIRECTORY, this gives the directories the same permissions under every umask.
file(INSTALL DESTINATION "${directory}" TYPE DIRECTORY FILES "" MESSAGE_NEVER)
execute_process(COMMAND ${program} ${arguments} OUTPUT_FILE "$ENV{DESTDIR}${path}" COMMAND_ERROR_IS_FATAL ANY)
file(CHMOD "$ENV{DESTDIR}${path}" PERMISSIONS OWNER_READ OWNER_WRITE GROUP_READ WORLD_READ)
list(APPEND CMAKE_INSTALL_MANIFEST_FILES "${path}")
