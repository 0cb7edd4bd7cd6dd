# Link-time and profile-guided optimisation of the libraries that a busy server runs. tools/package/build_profiled.py sets the option.
set(CONCLAVE_PROFILE "" CACHE STRING "generate: the server records a profile. use: it is optimised by that profile. Needs g++.")

if(CONCLAVE_PROFILE STREQUAL generate)
  set(flags -fprofile-generate)
  target_link_options(conclave_options INTERFACE -fprofile-generate)
elseif(CONCLAVE_PROFILE STREQUAL use)
  # What the training did not reach is optimised as usual, and not for size. The threads' counters race, so they need correcting.
  set(flags -fprofile-use -fprofile-partial-training -fprofile-correction -flto=auto)
  target_link_options(conclave_options INTERFACE -flto=auto -w)
  target_link_options(conclave-static PRIVATE -flto=auto -w)
elseif(CONCLAVE_PROFILE)
  message(FATAL_ERROR "CONCLAVE_PROFILE must be generate, use or empty, not '${CONCLAVE_PROFILE}'")
else()
  return()
endif()

foreach(library base raft wal keyspace coordination node net api)
  # The ordinary build checks the warnings. Those about the profile and the precompiled header would only be noise here.
  target_compile_options(conclave_${library} PRIVATE ${flags} -w)
endforeach()
