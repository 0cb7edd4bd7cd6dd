// The JSON forms of the messages that the console reads (proto/conclave/v1), for the type check of src/console.
// A field is optional if it can be zero, because the server then omits it. A 64-bit number is a string.

interface Settings { mode?: 'full' | 'read-only'; server?: string; login?: boolean }
interface Named { name: string }
interface Aged { age_ms?: string; age_at_least?: boolean }
interface Paged { more?: boolean }

interface Condition { build?: string; disk_us?: number; disk_full?: boolean; storage?: string; certificates?: { ends: string }[] }
interface Server {
  id?: string; name?: string; peer_urls?: string[]; client_urls?: string[]; role?: string; is_down?: boolean;
  heard_ms?: number; entries_behind?: string; condition?: Condition; zone?: string; leader_priority?: number;
  is_replica?: boolean;
  is_spare?: boolean;
  replaced_by?: string;
  permit?: { is_overdue?: boolean };
}
interface Finding { name: string; severity: 'critical' | 'warning' | 'note'; text: string; what_to_do?: string }
interface ClusterStatus {
  cluster_id?: string; seen_by?: string; is_leaders_view?: boolean; servers?: Server[]; has_quorum?: boolean;
  failures_tolerated?: number; leader_for_ms?: string;
  findings?: Finding[]; survives_zone_loss?: boolean;
  usage?: { memory_bytes?: string; quota_bytes?: string; sessions?: string; revision?: string };
}
interface LogLine {
  number: string; time_ms: string; level: 'info' | 'warning' | 'error'; event: string; text?: string;
  fields?: { name: string; value?: string }[];
}

interface Problem { finding: Finding; kind?: string; name?: string }
interface Diagnosis extends Paged { problems?: Problem[] }
interface Sample {
  time_ms: string; requests_per_second?: number; latency_ms?: number; tasks_waiting?: string; leader_changes?: number;
  no_leader?: boolean;
}
interface ServerHistory { interval_ms: number; samples?: Sample[] }

interface TimelineTime { earliest_ms?: string; latest_ms?: string }
interface TimelineRecord extends Named {
  kind: string; token?: string; session?: string; description?: string; worker?: string; user?: string; note?: string;
  attempt?: number; waited_ms?: string; began?: TimelineTime; ended?: TimelineTime; cause?: string; by?: string; detail?: string;
  index: string; task?: string;
}
interface TimelineGap { from_ms?: string; to_ms?: string; why: string }
interface TimelinePage {
  records?: TimelineRecord[]; gaps?: TimelineGap[]; reaches_back_ms?: string; cursor?: string; schedules_since_ms?: string;
}

interface Rights {
  root?: boolean; permissions?: { role?: string; key?: string; range_end?: string; read?: boolean; write?: boolean }[];
}
type LimitField = 'stored_bytes' | 'written_bytes_per_second' | 'read_bytes_per_second' | 'sessions' | 'leases' | 'watches'
  | 'waiters' | 'pools' | 'queues' | 'schedules';
type Amounts = Partial<Record<LimitField, Amount>>;
interface Namespace extends Named {
  prefix?: string; closed?: boolean; limits?: Amounts; usage?: Amounts & { keys?: string };
  load?: Amounts & { writes_per_second?: number; refusals_per_second?: number; last_refusal?: string; writes_waiting?: string };
}

interface LockClaim extends Aged {
  token: string; lease?: string; note?: string; description?: string; lock_delay_ms?: number; is_session?: boolean;
  at_once?: number; is_delayed?: boolean; key?: string;
}
interface LockState extends Named {
  owner?: LockClaim; holders?: LockClaim[]; holding?: string; waiters?: LockClaim[]; waiting?: string;
}
interface LockList extends Paged { locks?: LockState[] }

interface Election extends Named, Aged {
  leader?: { token?: string; value?: string; lease?: string }; leader_description?: string;
  candidates?: { session: string; description?: string; priority?: number; value?: string }[];
  waiting?: string; claims_waiting?: string; values_hidden?: boolean;
}

interface Member extends Named, Aged { value?: string; session: string; changed: string }
interface GroupView extends Paged { number?: string; members?: Member[]; values_hidden?: boolean }
interface Group extends Named { members?: string }

interface PoolWorker extends Named {
  session: string; items?: string; asked_back?: string; capacity?: number; weight?: number; is_drained?: boolean;
  has_left?: boolean; lacks_permission?: boolean; load?: string; is_away?: boolean; probation_ms?: string;
}
interface WorkerTrouble { worker?: string; session: string; count: string; last: string }
interface Pool extends Named {
  settings?: { ends?: boolean }; items?: string; asked_back?: string; unserved?: { why: string; items: string }[];
  workers?: PoolWorker[]; set_aside?: WorkerTrouble[]; late?: WorkerTrouble[]; moves_per_minute?: number; weighted_items?: string;
  offered?: string;
}
interface PoolList extends Paged { pools?: Pool[] }
interface Item extends Aged {
  item: string; worker?: string; token?: string; next?: string; why?: string; for_ms?: string; late?: boolean; weight?: number;
  error?: string; error_age_ms?: string; offered_to?: string;
}

interface Task {
  task: string; state?: 'RUNNING' | 'LATER' | 'DEAD' | 'DONE'; worker?: string; session?: string; for_ms?: string; attempts?: number;
  error?: string; due_in_ms?: string; values_hidden?: boolean; payload?: string; payload_bytes?: string; retrying?: boolean; stopping?: boolean;
  headers?: { name: string; value?: string }[]; stack_trace?: string; stack_trace_dropped?: boolean; result_state?: string; result?: string;
  blocked?: boolean; awaited?: { name: string; unfinished?: string; first_unfinished?: string }[];
}
interface TaskList extends Paged { tasks?: Task[]; next_after?: string }
interface AttemptCounts { done?: number; failed?: number; unknown?: boolean }
interface PassPart { tasks?: string; skipped?: string; cursor?: string; forgotten_names?: string; counted_cursor?: string }
interface Queue extends Named {
  waiting?: string; running?: string; later?: string; dead?: string; workers?: string; oldest_ms?: string; set_aside?: WorkerTrouble[];
  wait_message?: string; retrying?: string; failing_for_ms?: string; history?: AttemptCounts[]; is_open?: boolean; blocked?: string;
  errors?: { error: string; tasks?: number; dead?: number }[]; on_dead_setter?: string; on_dead_suspension?: string;
  settings?: {
    attempts?: number; backoff_ms?: string; backoff_max_ms?: string; running_max?: number; starts_per_second?: number;
    running_per_key_max?: number; unique_for_ms?: string; paused?: boolean; keep_result_ms?: string; on_dead?: string;
  };
}
interface QueueList extends Paged { queues?: Queue[] }

interface ScheduleTime { time_ms: string; local: string; note?: string }
interface Schedule extends Named {
  settings: {
    expression: string; time_zone: string; queue: string; value?: string; late_max_ms?: string; allow_overlap?: boolean; paused?: boolean;
    start_within_ms?: string;
  };
  creator?: string; next?: ScheduleTime[]; last?: ScheduleTime; runs?: string; skipped?: { cause: string; count: string }[];
  last_skipped?: ScheduleTime; obstacle?: string; ahead_until?: ScheduleTime; overdue_since?: ScheduleTime; fault?: string;
  is_closed?: boolean; values_hidden?: boolean; last_task?: string; last_run?: { state?: string; time?: ScheduleTime }; blocking_task?: string;
  failed_in_a_row?: string; skipped_in_a_row?: string; queue_setter?: string; is_suspended?: boolean;
}
interface ScheduleList extends Paged { schedules?: Schedule[] }

interface Claim extends Named { kind?: 'ELECTION'; token?: string; granted?: boolean }
interface Session {
  session: string; description?: string; ttl_ms?: string; remaining_ms?: string; claims?: Claim[]; address?: string;
  user?: string;
}

interface KeyValue {
  key: string; value?: string; create_revision: string; mod_revision: string; version: string; lease?: string;
}

/** The rows of each list, by the field of its answer that has them. */
interface Rows {
  locks: LockState; elections: Election; groups: Group; pools: Pool; queues: Queue; sessions: Session; members: Member;
  items: Item; tasks: Task; schedules: Schedule;
}

/** Every call that the console makes, with its answer. */
interface Answers {
  '/v1/cluster/status': ClusterStatus;
  '/v1/cluster/log': { lines?: LogLine[] };
  '/v1/monitoring/diagnose': Diagnosis;
  '/v1/monitoring/history': ServerHistory;
  '/v1/timeline/query': TimelinePage;
  '/v1/namespace/list': { namespaces?: Namespace[] };
  '/v1/auth/explain': Rights;
  '/v1/lock/list': LockList;
  '/v1/lock/describe': LockState;
  '/v1/lock/request_release': object;
  '/v1/lock/break': { held?: boolean; also_ends?: string; only_asks?: boolean };
  '/v1/election/break': { held?: boolean };
  '/v1/lock/force_release': { held?: boolean };
  '/v1/election/list': Paged & { elections?: Election[] };
  '/v1/election/describe': Election;
  '/v1/election/hand_over': { held?: boolean };
  '/v1/group/list': Paged & { groups?: Group[] };
  '/v1/group/view': GroupView;
  '/v1/pool/list': PoolList;
  '/v1/pool/describe': Pool;
  '/v1/pool/items': Paged & { items?: Item[] };
  '/v1/pool/move': object;
  '/v1/pool/drain': object;
  '/v1/queue/list': QueueList;
  '/v1/queue/describe': Queue;
  '/v1/queue/tasks': TaskList;
  '/v1/queue/retry': PassPart;
  '/v1/queue/retry_more': PassPart;
  '/v1/queue/retry_exactly': PassPart;
  '/v1/queue/task': Task;
  '/v1/queue/update': object;
  '/v1/queue/cancel': { state?: Task['state'] };
  '/v1/queue/purge_exactly': PassPart;
  '/v1/queue/purge_some': PassPart;
  '/v1/schedule/list': ScheduleList;
  '/v1/schedule/describe': Schedule;
  '/v1/schedule/update': object;
  '/v1/schedule/run': { task: string };
  '/v1/session/list': Paged & { sessions?: Session[] };
  '/v1/session/describe': Session;
  '/v1/session/break': object;
  '/v1/session/kill': object;
  '/v3/auth/authenticate': { token: string };
  '/v3/kv/range': Paged & { kvs?: KeyValue[] };
  '/v3/lease/timetolive': { TTL?: string; grantedTTL?: string; keys?: string[] };
  '/v3/maintenance/transfer-leadership': object;
}
