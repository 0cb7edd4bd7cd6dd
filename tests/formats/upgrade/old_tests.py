#!/usr/bin/env python3
"""Runs the last release's own tests of its commands and of its Python, Go and Java libraries, with today's binary in the place of its own.

They stand for the programs that users have written, and old_tests.patch applies the changelog's upgrade steps to them.
Arguments go to ctest, such as `--rerun-failed`.
"""
import os
import re
import subprocess
import sys
from xml.etree import ElementTree

from harness import ROOT
from harness.releases import LAST_RELEASE

RELEASE = LAST_RELEASE.commit
TREE = ROOT / "build" / RELEASE / "tests"
BUILD = TREE / "build/release"
PATCH = ROOT / "tests/formats/upgrade/old_tests.patch"
TESTS = r"^(commands|python_client|go_client|java_client)\."

# The cases that may fail, each with the words of the changelog that say why.
CHANGED = {
    "commands.connections": {"test_tls_is_off_only_for_an_endpoint_that_says_so": "refuse `http://` beside TLS"},
    "commands.controls": {"test_weights_and_paces_are_typed_like_other_numbers_and_rates": "with a leading zero"},
    "commands.elect": {"test_mistakes": "An empty argument exits with 64"},
    "commands.failing": {"test_a_purge_says_that_it_forgets_names_and_can_keep_them": "A purge keeps names and results"},
    "commands.help": {"test_the_reference_page_is_current": "`--forget-names`", "test_man_has_no_warnings": "offered `lock --try`"},
    "commands.history": {"test_a_lock_says_who_held_it_and_why_that_ended": "A kill waits"},
    "commands.kv": {"test_deleting_every_key_asks_in_a_terminal": "refuse an empty key",
                    "test_scripts_and_narrower_deletes_are_not_asked": "refuse an empty key"},
    "commands.kv_restore": {"test_a_file_and_a_cluster_of_feature_level_5": "A cluster below level 12 rises to it",
                            "test_the_empty_prefix_binary_keys_pools_and_a_pipe": "refuse an empty key"},
    "commands.units": {"test_limits_of_a_namespace": "with a leading zero", "test_settings": "with a leading zero"},
    "commands.warnings": {"test_a_name_that_ends_in_a_carriage_return": "refuses such a name",
                          "test_plain_text_beside_tls": "refuse `http://` beside TLS"},
    "commands.workers": {"test_a_task_is_done_once_its_daemon_has_been_ended": "gets the grace period",
                         "test_an_item_gets_its_whole_value_or_a_warning": "The item is not started"},
}


def add_changed(test: str, words: str, *cases: str) -> None:
    CHANGED.setdefault(test, {}).update(dict.fromkeys(cases, words))


# Many tests fill a new queue by plain puts, and the patch opens most of those queues.
# Queues that a user already has stay open, which names.py checks.
BY_PUT = "Enqueueing by a put or a transaction into a *new* queue"
UNDECLARED = "A purge, cancel or retry in a queue that is not declared"
RANGE_DELETE = "A range delete over a session's claim or member, or over a closed queue's tasks"
add_changed("commands.controls", BY_PUT, "test_a_pass_that_is_cut_short_says_how_far_it_came")
add_changed("commands.controls", "Generated names of tasks begin with a count", "test_put_says_why_it_has_skipped_a_task")
add_changed("commands.doctor", BY_PUT, "test_locks_pools_and_queues", "test_a_remedy_works_for_a_name_that_looks_like_a_flag")
add_changed("commands.kv_restore", BY_PUT, "test_work_comes_back_only_with_the_flag_and_as_it_was",
            "test_a_part_of_a_queue_and_then_the_rest")
add_changed("commands.kv_restore", RANGE_DELETE, "test_a_team_with_a_quota_and_a_closed_namespace",
            "test_the_running_cluster_also_decides_what_a_task_is", "test_unique_tasks_that_were_deleted_get_their_delays",
            "test_tasks_that_were_put_after_the_preview_stay", "test_a_restore_that_waited_gives_way_to_a_later_one")
add_changed("commands.move", BY_PUT, "test_everything_arrives_and_the_source_refuses")
add_changed("commands.move.whole", BY_PUT, "test_with_access_control_and_back_again")
add_changed("commands.teams", BY_PUT, "test_the_permission_for_a_queue_covers_its_dead_letters")
add_changed("commands.workers", RANGE_DELETE, "test_a_full_standard_error_delays_no_signal_and_no_task")
add_changed("python_client.pytest.queues", UNDECLARED, "test_a_retry_and_a_purge_add_up_their_parts")
add_changed("python_client.pytest.queues", "a dead task keeps its count of attempts", "test_a_function_says_what_becomes_of_its_task")
add_changed("go_client.library", BY_PUT, "test_its_own_tests_pass_under_the_race_detector",
            "TestATaskGuardsWhatItEnqueuesAndCompletesItself")
add_changed("java_client.junit", BY_PUT, "aTaskThatATestHasMadeGuardsWritesAndCanBeStopped")

# A failed case, as unittest, pytest, Go and Maven name it.
FAILED_CASE = re.compile(r"^(?:FAIL: |ERROR: |(?:FAILED|ERROR) \S+::|--- FAIL: |\[ERROR\] +\w+Test\.)(\w+)", re.MULTILINE)


def prepare():
    """The release's build is configured, so that ctest knows its tests, but none of its C++ is compiled."""
    if not TREE.exists():
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, TREE], check=True)
    subprocess.run(["git", "checkout", "--quiet", "--force", "--detach", RELEASE], cwd=TREE, check=True)
    subprocess.run(["git", "apply", "--unidiff-zero", "--allow-empty", PATCH], cwd=TREE, check=True)
    subprocess.run([TREE / "tools/configure.sh", "release"], check=True)
    for name in "release/conclave", "release/client_each_call", "etcd":
        (TREE / "build" / name).unlink(missing_ok=True)
        (TREE / "build" / name).symlink_to(ROOT / "build" / name)


def problems_in(results):
    changelog = (ROOT / "CHANGELOG.md").read_text()
    for test in ElementTree.parse(results).iter("testcase"):
        name = test.get("name")
        expected = CHANGED.get(name, {})
        failed = set() if test.get("status") == "run" else set(FAILED_CASE.findall(test.findtext("system-out"))) or {"all of it"}
        yield from (f"{name}: {case} has failed, or was skipped" for case in sorted(failed - expected.keys()))
        yield from (f"{name}: {case} passes, so take it off the list" for case in sorted(expected.keys() - failed))
        yield from (f"{name}: the changelog does not say '{words}'" for words in expected.values() if words not in changelog)


def main():
    prepare()
    results = BUILD / "tests.xml"
    results.unlink(missing_ok=True)
    done = subprocess.run(["ctest", "--test-dir", BUILD, "-R", TESTS, "-LE", "^nightly$", "-j", str(4 * os.cpu_count()), "--no-tests=error",
                           "--output-on-failure", "--output-junit", results, *sys.argv[1:]], check=False)
    if not results.exists() or ElementTree.parse(results).find("testcase") is None:
        sys.exit(f"no test has run, and ctest has ended with {done.returncode}")
    sys.exit("\n".join(problems_in(results)) or 0)


if __name__ == "__main__":
    main()
