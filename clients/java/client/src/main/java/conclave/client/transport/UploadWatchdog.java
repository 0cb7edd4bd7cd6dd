package conclave.client.transport;

import static conclave.client.runtime.Clock.now;

import conclave.client.wire.Limits;

/**
 * Kernels and proxies hide how far an upload has come. So it gets time by its size, for as long as its server answers on another
 * connection. Only the thread of the connections uses this.
 */
final class UploadWatchdog {
  private final Http http;
  private final Exchange upload;
  private final double endsAt;
  private double askAt;
  private Exchange question;

  UploadWatchdog(Http http, Exchange upload, int bytes) {
    this.http = http;
    this.upload = upload;
    endsAt = now() + (double) bytes / Limits.UPLOAD_RATE_MIN;
    askAt = upload.heardAt + upload.timeout / 3;
    http.checkBy(askAt);
  }

  /** This must be called at each check of the deadlines. It asks the server if it is time for that. */
  boolean hasNewAnswer(double moment) {
    try {
      if (question != null && question.hasEnded) {
        Exchange ended = question;
        question = null;
        Exchange.Reply reply = ended.poll();
        return reply != null && reply.status() == 200;
      }
      if (question == null && moment >= askAt && moment < endsAt) {
        askAt = moment + upload.timeout / 3;
        question = http.send(upload.endpoint, Identity.question(upload.timeout), "", "", () -> http.checkBy(now()));
      }
      return false;
    } catch (NoAnswer silence) {
      return false;
    } finally {
      if (question == null && moment < endsAt) {
        http.checkBy(askAt);
      }
    }
  }
}
