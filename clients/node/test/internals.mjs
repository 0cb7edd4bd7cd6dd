// The parts of the library that its own tests reach. The build bundles them into build/internals.js.
export { SharedMemory } from "../src/bridge/shared-memory";
export { shorten } from "../src/checks";
export { assignmentKey, Assignments } from "../src/core/assignments";
export { SessionCore } from "../src/core/session-core";
export { SessionRequestTable, SessionResponseTable } from "../src/generated/messages";
export { validate } from "../src/queues/codecs";
export { settingsOf } from "../src/settings/settings";
export { tasksAhead } from "../src/thread/prefetcher";
export { failureOf, failureOfStream, NoAnswer, Refusal } from "../src/transport/failures";
export { Failover, Outage } from "../src/transport/failover";
export { identityOf } from "../src/transport/identity";
export { Inquiry } from "../src/transport/inquiry";
export { addressesIn } from "../src/transport/members";
export { frameOf, Frames, Lines } from "../src/wire/framing";
export { decode, encode, Malformed } from "../src/wire/protobuf";
