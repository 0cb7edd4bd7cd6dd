/** Locks, elections, groups, pools and queues on a Conclave cluster. */
module conclave.client {
  requires java.net.http;

  exports conclave.client;
}
