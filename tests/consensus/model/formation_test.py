#!/usr/bin/python3
"""Checks formation.pml exhaustively with Spin, and checks that each older rule in it leads to its violation."""
from spin import SpinTest, main


class Formation(SpinTest):
    MODEL = "formation.pml"

    def test_no_sequence_of_steps_breaks_a_rule(self):
        self.assert_holds(states_min=100_000)

    def test_two_restores_without_generations_mix_their_histories(self):
        self.assert_violates("RESTORES_HAVE_NO_GENERATION", "history==")

    def test_a_wiped_founder_that_ignores_its_cluster_serves_as_a_second_one(self):
        self.assert_violates("CLAIMS_ARE_IGNORED", "is_alone")

    def test_a_prepared_server_that_simply_joins_has_forgotten_votes(self):
        self.assert_violates("PREPARED_SERVERS_JOIN", "founders")


if __name__ == "__main__":
    main()
