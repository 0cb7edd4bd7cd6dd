find_package(absl REQUIRED)

set(CONCLAVE_ZONEINFO /usr/share/zoneinfo CACHE PATH "The time zones to compile in: a directory with tzdata.zi and zic's files")
# A package's files keep the dates of its own build, so an upgrade can look older than our output. The copy changes with the content.
configure_file(${CONCLAVE_ZONEINFO}/tzdata.zi tzdata.zi COPYONLY)
add_custom_command(
  OUTPUT zone_files.cc
  COMMAND ${CMAKE_COMMAND} -D ZONEINFO=${CONCLAVE_ZONEINFO} -D OUTPUT=zone_files.cc -P ${CMAKE_CURRENT_SOURCE_DIR}/embed_zones.cmake
  DEPENDS embed_zones.cmake ${CMAKE_CURRENT_BINARY_DIR}/tzdata.zi
  VERBATIM)

conclave_library(conclave_calendar
  SOURCES cron.cc recurrence.cc time_zone.cc ${CMAKE_CURRENT_BINARY_DIR}/zone_files.cc
  DEPENDS conclave_base conclave_text)
target_link_libraries(conclave_calendar PRIVATE absl::time)

conclave_test(calendar_test SOURCES recurrence_test.cc DEPENDS conclave_calendar)
