conclave_library(conclave_layers
  SOURCES claim_queue.cc claim_record.cc command_builder.cc election_observers.cc election_operations.cc elections.cc
    group_operations.cc listing.cc lock_operations.cc name_watch.cc operations.cc owned_claim.cc parked_operations.cc
    planner.cc pool_commands.cc pool_operations.cc pool_records.cc pools.cc queue_commands.cc queue_operations.cc
    queue_records.cc queues.cc recipe.cc refusal.cc session_claims.cc session_end.cc session_items.cc
    session_lifecycle.cc session_members.cc session_renewer.cc sessions.cc shared_lock_queue.cc stream_registry.cc
    withdrawals.cc worker_review.cc
  DEPENDS conclave_base conclave_keyspace conclave_proto
  BATCHED APART claim_record.cc election_observers.cc election_operations.cc listing.cc pool_operations.cc pool_records.cc
    pools.cc queues.cc withdrawals.cc)

conclave_test(layers_test
  SOURCES claim_queue_test.cc elections_test.cc groups_test.cc listing_test.cc name_watch_test.cc planner_test.cc
    pools_test.cc queues_test.cc recipe_test.cc session_faults_test.cc sessions_test.cc shared_lock_queue_test.cc
  DEPENDS conclave_layers)
