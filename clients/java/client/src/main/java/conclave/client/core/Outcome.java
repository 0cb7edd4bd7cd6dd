package conclave.client.core;

/** How an operation has ended. For a claim, DONE means that it is granted. */
public enum Outcome {
  DONE,
  REJECTED,
  NOT_APPLIED,
  OUTCOME_UNKNOWN,
  LOST,
  CANCELLED
}
