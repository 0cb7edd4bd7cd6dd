/** A JUnit 5 extension that runs a throw-away Conclave cluster. */
module conclave.junit {
  requires transitive conclave.client;
  requires transitive org.junit.jupiter.api;

  exports conclave.junit;
}
