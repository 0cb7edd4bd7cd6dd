# The web console in headless Chromium on real servers, and static checks of its code. The browser is what is tested
# here, so a sanitizer build would only repeat them more slowly.
if(CONCLAVE_SANITIZE OR CONCLAVE_FUZZ)
  return()
endif()
set(in_browser pages actions live access teams schedules speed history queues)
foreach(check types lint size ${in_browser})
  add_test(NAME console.${check}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/run.py ${check} --conclave $<TARGET_FILE:conclave>
            --packages ${CMAKE_CURRENT_BINARY_DIR}/packages)
  set_tests_properties(console.${check} PROPERTIES LABELS console TIMEOUT 600 SKIP_RETURN_CODE 77
    ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
  if(check IN_LIST in_browser)
    set_tests_properties(console.${check} PROPERTIES PROCESSORS 3 RESOURCE_LOCK browser COST 300)
  endif()
  if(check IN_LIST in_browser AND NOT check STREQUAL pages)
    conclave_nightly_tests(console.${check})
  else()
    conclave_long_tests(console.${check})
  endif()
endforeach()
