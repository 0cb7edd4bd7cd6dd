# The packages and what deploy/ contains. Sanitizer builds have no static binary.
if(NOT TARGET conclave-static)
  return()
endif()

# Writes the files of `make package` to dist/. A test that needs them requires the fixture `packages`.
# A fixture belongs to one tier. If both tiers run, both come before all tests that read the files.
add_test(NAME packages.make COMMAND ${CONCLAVE_PACKAGE_COMMAND})
add_test(NAME packages.make.nightly COMMAND ${CONCLAVE_PACKAGE_COMMAND})
set_tests_properties(packages.make packages.make.nightly PROPERTIES LABELS packages TIMEOUT 300 COST 400)
set_tests_properties(packages.make PROPERTIES FIXTURES_SETUP packages DEPENDS packages.make.nightly)
set_tests_properties(packages.make.nightly PROPERTIES FIXTURES_SETUP packages_nightly)
conclave_long_tests(packages.make PROGRAMS conclave-static)
conclave_nightly_tests(packages.make.nightly PROGRAMS conclave-static)

# Each class is a test of its own, so that a missing tool skips only what needs it.
foreach(test tarball.Contents tarball.FirstLock install.CMakeInstall deb.Lintian deb.Unit deb.Installation deb.ClusterOfThree
             image.Skopeo image.Running image.BadInput kubernetes.Kustomize kubernetes.Schemas kubernetes.Pods
             monitoring.Rules monitoring.Runbook monitoring.Metrics wheel.Contents wheel.Installation compose.Services
             npm.Contents npm.Installation)
  string(REPLACE "." ";" parts ${test})
  list(GET parts 0 file)
  list(GET parts 1 class)
  add_test(NAME packages.${test} COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${file}_test.py
    --build ${PROJECT_BINARY_DIR} --version ${PROJECT_VERSION} ${class})
  set_tests_properties(packages.${test} PROPERTIES LABELS packages TIMEOUT 600 SKIP_RETURN_CODE 77)
  if(file MATCHES "install|monitoring")
    conclave_long_tests(packages.${test})
  elseif(test MATCHES "Contents|FirstLock|Unit|Running")
    set_tests_properties(packages.${test} PROPERTIES FIXTURES_REQUIRED packages)
    conclave_long_tests(packages.${test})
  else()
    set_tests_properties(packages.${test} PROPERTIES FIXTURES_REQUIRED packages_nightly DEPENDS packages.make)
    conclave_nightly_tests(packages.${test})
  endif()
endforeach()
