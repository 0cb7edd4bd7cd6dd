// The limits of the API layer. Limits on connections are in net, on pending proposals in node, and on watchers per
// stream in keyspace.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/time.h"
#include "keyspace/common/limits.h"

namespace conclave::api {

// This matches the default of etcd's --max-request-bytes.
inline constexpr size_t kRequestBytesMax = (size_t{3} << 20) / 2;

// Limits one range response. etcd has no such limit, but protobuf cannot parse messages above 2 GiB.
inline constexpr size_t kRangeResponseBytesMax = size_t{1} << 30;
// A Range response up to this size is built as a whole. A larger one is produced as the client reads it.
inline constexpr size_t kWholeRangeBytesMax = size_t{256} << 10;
// A list or description reserves this much while it is built, which is about the size of its largest page.
inline constexpr size_t kPageReservationBytes = size_t{1} << 20;

// The work budgets for reads and for streams in one turn of the event loop. A unit takes about half a microsecond, so
// together they take 2 ms at most.
inline constexpr uint32_t kReadUnitsPerTurn = 2 * keyspace::kWorkUnitsPerSlice;
inline constexpr uint32_t kStreamUnitsPerTurn = 2 * keyspace::kWorkUnitsPerSlice;
// Each job or stream gets this much work at a time, so that a large one does not delay small ones.
inline constexpr uint32_t kFairShareUnits = 256;
// After about a millisecond of work, a job continues at low priority and in smaller slices.
inline constexpr uint32_t kNormalPriorityUnitsMax = 2 * keyspace::kWorkUnitsPerSlice;
inline constexpr uint32_t kLowPrioritySliceUnits = 128;

// Clients may upload large requests until this much more than the write window is waiting (net/http2/upload_queue.h).
inline constexpr size_t kUploadsAheadBytes = size_t{2} << 20;

// A stream pauses when this many bytes are unsent. That is enough to keep a connection busy, and bounds the memory that
// slow readers use. Further events wait in the watcher's queue or in the history.
inline constexpr size_t kStreamBytesQueuedMax = size_t{256} << 10;

// Limits the queued requests of a watch stream whose client does not read responses. Beyond it the stream is closed.
inline constexpr size_t kWatchRequestsWaitingMax = 1024;
inline constexpr size_t kWatchRequestBytesWaitingMax = size_t{4} << 20;

// These limit the requests that wait for a second access check (call/call.cc). The count is per call. The size is
// for all calls together, because unauthenticated clients can send such requests.
inline constexpr size_t kHeldRequestsMax = 65'536;
inline constexpr size_t kHeldRequestBytesMax = size_t{64} << 20;

// Limits the watch streams of all connections together. Each uses a few KiB.
inline constexpr size_t kWatchStreamsMax = 262'144;

// Limits the unanswered keep-alives of one stream. It is high because a client may renew all its leases at once.
inline constexpr size_t kKeepAlivesWaitingMax = 65'536;

// Limits waiting Lock and Campaign calls, which use about 1 KiB each. We support 100,000 waiters on one lock.
inline constexpr size_t kWaitingClaimsMax = 262'144;
// After an entry with more events than this, all waiters are rechecked instead of processing each event.
inline constexpr size_t kClaimEventsPerEntryMax = 4096;
// Rechecking a waiter takes about a microsecond.
inline constexpr size_t kClaimRechecksPerTurn = 1024;

// Limits the session streams, including the internal stream of each unary session call.
inline constexpr size_t kSessionStreamsMax = 262'144;
// Limits the unanswered operations of one stream, which may carry thousands of sessions.
inline constexpr size_t kOperationsPerStreamMax = 65'536;
// Limits the concurrent Open and Attach requests of one stream, because their responses can be large. Others wait.
inline constexpr size_t kPendingAttachesPerStreamMax = 1024;
// Limits the requests queued on one stream while its client does not read or too many attachments are pending.
inline constexpr size_t kSessionRequestsWaitingMax = 65'536;
// Limits one stream's queued requests and unread responses. A single session's list of claims can take 2 MiB.
inline constexpr size_t kSessionStreamBytesMax = size_t{64} << 20;
// A stream's backlog up to this size is not counted, because the transport does not report when it has drained.
inline constexpr size_t kUncountedBacklogBytesMax = size_t{64} << 10;
// Limits the backlog of all session streams. Beyond it, a stream that grows past kStreamBytesQueuedMax is closed.
inline constexpr size_t kTotalSessionStreamBytesMax = size_t{512} << 20;
// The interval between heartbeats on a session's event stream.
inline constexpr Duration kEventHeartbeatInterval = std::chrono::seconds(10);

// A streamed range is sent in parts of about this size; one key and its value may be larger.
inline constexpr size_t kRangePartBytes = size_t{64} << 10;
// A range read checks its size after this many units of work. A unit is one key or one KiB.
inline constexpr uint32_t kRangePartUnits = 64;

// A listing of leases, or of a lease's keys, checks its work budget after this many entries.
inline constexpr size_t kLeasesPerStep = 512;

// Limits concurrent health probes, which would otherwise pile up while there is no quorum.
inline constexpr size_t kHealthProbesMax = 1024;

// Limits concurrent snapshot downloads, because each one keeps old revisions from being freed.
inline constexpr uint64_t kSnapshotDownloadsMax = 4;
// A stream that pins old revisions in memory is closed if its client reads nothing for this long.
inline constexpr Duration kSlowReaderTimeout = std::chrono::minutes(1);

// Limits the protobuf size of a JSON response, because converting it blocks the event loop at about 50 MB/s.
inline constexpr size_t kJsonResponseBytesMax = size_t{8} << 20;

// The server retries its own failed proposals after this delay.
inline constexpr Duration kInternalRetryDelay = std::chrono::seconds(1);

// The TTL of the lease that is granted for a Lock or Campaign without one. It matches etcd's default for sessions.
inline constexpr int64_t kDefaultClaimTtlSeconds = 60;

}  // namespace conclave::api
