// The receiving end of a session stream from a simulated server.
#pragma once

#include "api/native/sessions_host.h"

namespace conclave::sim {

// The callbacks run synchronously inside the server's event loop.
class SessionSink : public api::SessionsHost::Listener {
 public:
  // Called when the stream ends because the server has stopped.
  virtual void on_stream_lost() = 0;
};

}  // namespace conclave::sim
