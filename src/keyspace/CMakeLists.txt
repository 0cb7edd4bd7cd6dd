conclave_library(conclave_keyspace
  SOURCES tables/clearance.cc commands/command.cc common/compare.cc commands/condition_evaluator.cc common/conflicts.cc common/errors.cc commands/execution.cc history_budget.cc interface.cc
    commands/claim_order.cc commands/internal_command.cc commands/name_owner.cc
    common/key_set.cc store/key_tree.cc store/key_tree_leases.cc store/key_tree_search.cc keyspace.cc tables/namespace_count.cc tables/namespaces.cc common/requests.cc snapshot.cc store/store.cc
    store/range_read.cc tables/tables.cc tables/task_outputs.cc store/txn_read.cc commands/validate.cc watch/watch_hub.cc watch/watch_registry.cc watch/watch_stream.cc common/wire.cc commands/purpose.cc
  DEPENDS conclave_base conclave_proto
  PRIVATE_NAMES kFormatVersion)

# The reference model and the random scripts that compare it with the implementation.
conclave_library(conclave_keyspace_model
  SOURCES testing/comparison.cc testing/model.cc testing/model_validation.cc
    testing/scripts.cc
  DEPENDS conclave_keyspace)

conclave_test(keyspace_model_test CPU_BOUND
  SOURCES model_test.cc
  DEPENDS conclave_keyspace_model
  TIMEOUT 600 NIGHTLY "Shards/*/2:Shards/*/3:Shards/*/4:Shards/*/5:Shards/*/6:Shards/*/7")

conclave_test(keyspace_test
  SOURCES interface_test.cc common/key_set_test.cc store/key_tree_leases_test.cc store/key_tree_test.cc keyspace_test.cc store/range_cost_test.cc common/requests_test.cc watch/watch_test.cc
    commands/claim_order_test.cc commands/purpose_test.cc tables/namespaces_test.cc
  DEPENDS conclave_keyspace_model
  NIGHTLY "Namespaces.TheRangesAreExactly*")

# Prints one number that every compiler and optimisation level must agree on.
conclave_binary(keyspace_digest SOURCES testing/digest_main.cc DEPENDS conclave_keyspace_model)
set_target_properties(conclave_keyspace_model keyspace_digest PROPERTIES EXCLUDE_FROM_ALL TRUE)
