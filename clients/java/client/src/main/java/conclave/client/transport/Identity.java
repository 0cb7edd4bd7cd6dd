package conclave.client.transport;

import conclave.client.wire.Message;

/** The question which cluster a server belongs to. It needs no login. */
final class Identity {
  static final String PATH = "/v1/endpoint/identify";

  private Identity() {}

  static Post question(double timeout) {
    return new Post(Post.Kind.ALONE, PATH, new Message(), timeout);
  }

  /** Returns null if the answer names no cluster. */
  static ClusterName clusterIn(Message answer) {
    return ClusterName.parse(answer.text("cluster_id") + "-" + answer.text("generation", "0"));
  }
}
