conclave_library(conclave_coordination
  SOURCES inspection/ages.cc common/command_builder.cc election/election_calls.cc election/election_observers.cc election/election_operations.cc
    election/election_primitive.cc election/elections.cc election/name_watch.cc group/group_calls.cc group/group_operations.cc
    group/group_primitive.cc claims/session_members.cc claims/claim_queue.cc common/claim_record.cc inspection/listing.cc lock/lock_calls.cc
    lock/lock_operations.cc lock/lock_primitive.cc claims/session_end.cc claims/shared_lock_queue.cc
    claims/owned_claim.cc lock/revoked_waiters.cc claims/session_claims.cc move/drain.cc move/facts.cc pool/planner.cc
    pool/pool_calls.cc pool/pool_commands.cc pool/pool_operations.cc pool/pool_primitive.cc
    work/pool_records.cc pool/pools.cc work/session_items.cc work/worker_review.cc queue/assignment.cc queue/backlog.cc
    queue/consumers.cc queue/enqueue_operation.cc queue/old_delays.cc queue/queue_calls.cc
    queue/queue_commands.cc queue/queue_operations.cc work/queue_records.cc queue/queue_settings.cc queue/queues.cc queue/task_calls.cc
    queue/task_cleanup.cc common/recipe.cc session/operations.cc session/session_lifecycle.cc
    queue/queue_primitive.cc common/refusal.cc session/parked_operations.cc inspection/session_calls.cc session/session_renewer.cc
    common/stream_registry.cc session/withdrawals.cc coordinator.cc common/timer_record.cc timer/timers.cc
    claims/holders.cc move/copy_calls.cc move/prefix_calls.cc move/step_call.cc move/transitions.cc
    schedule/firing.cc schedule/schedule_calls.cc schedule/schedule_description.cc schedule/schedule_records.cc schedule/schedules.cc
    pool/answer_offer_call.cc pool/offers.cc pool/probation.cc
    pool/failures.cc pool/placement.cc pool/pool_upkeep.cc pool/tune_call.cc work/worker_failures.cc work/balance_records.cc
    work/failure_streak.cc schedule/runs.cc inspection/break_call.cc work/away_marks.cc queue/wait_reason.cc
    work/large_entry.cc queue/pass_call.cc inspection/team_sessions.cc work/declaration.cc work/task_attachments.cc work/item_errors.cc
    queue/outcome_call.cc queue/task_description.cc queue/attempt_history.cc queue/purge_call.cc queue/retry_call.cc
    inspection/break_session_call.cc names/name_owners.cc queue/result_room.cc work/task_endings.cc
    work/part_results.cc queue/completions.cc queue/done_many_operation.cc queue/enqueues_in_flight.cc
    queue/assignment_with_enqueue.cc session/busy_sessions.cc
    work/after_record.cc queue/awaited_tasks.cc queue/parents.cc queue/on_dead.cc queue/outcomes_call.cc queue/error_tally.cc
    queue/child_errors.cc
  DEPENDS conclave_access conclave_base conclave_calendar conclave_keyspace conclave_proto
  PRIVATE_NAMES kFormatVersion kRetryDelay)

# Only tests link the checks of the primitives' state (common/state_check.h).
conclave_library(conclave_coordination_checks
  SOURCES coordinator_state_check.cc election/election_state_check.cc lock/lock_state_check.cc pool/pool_state_check.cc
    queue/queue_state_check.cc schedule/schedule_state_check.cc timer/timer_state_check.cc
  DEPENDS conclave_coordination)
set_target_properties(conclave_coordination_checks PROPERTIES EXCLUDE_FROM_ALL TRUE)

conclave_test(coordination_test
  SOURCES election/elections_test.cc election/name_watch_test.cc group/groups_test.cc claims/claim_queue_test.cc inspection/listing_test.cc
    claims/shared_lock_queue_test.cc pool/planner_test.cc pool/pools_test.cc queue/controls_test.cc queue/long_life_test.cc
    queue/queues_test.cc common/recipe_test.cc session/session_faults_test.cc coordinator_test.cc state_check_test.cc
    timer/timers_test.cc pool/balance_test.cc pool/failures_test.cc queue/consumer_failures_test.cc
    queue/away_test.cc queue/bad_days_test.cc session/old_requests_test.cc queue/turns_test.cc
    queue/attempt_history_test.cc queue/error_tally_test.cc queue/backlog_test.cc common/command_builder_test.cc
    queue/done_many_test.cc queue/assignment_with_enqueue_test.cc session/busy_sessions_test.cc
  DEPENDS conclave_coordination_checks)

conclave_test(coordination_script_test SOURCES script_test.cc DEPENDS conclave_coordination_checks)
if(TARGET coordination_script_test)
  target_compile_definitions(coordination_script_test PRIVATE
    CONCLAVE_COORDINATION_TESTDATA="${CMAKE_CURRENT_SOURCE_DIR}/testdata")
endif()
