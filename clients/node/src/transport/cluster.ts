// Makes calls in JSON to one server at a time. It keeps the connections, names the cluster, logs in and classifies failures.
import type { OutgoingHttpHeaders } from "node:http2";
import { messageOf } from "../errors";
import * as limits from "../generated/limits";
import type { Log } from "../log";
import type { Settings } from "../settings/settings";
import { now } from "../time";
import { ignore, onAbort, sleep, within } from "../waiting";
import { Lines } from "../wire/framing";
import { fieldsOf } from "../wire/json";
import type { Answer, Call, Calls } from "./call";
import type { Certificate } from "./certificate";
import { Choice } from "./choice";
import { Connections, exchange, type Response, type Server } from "./connections";
import { type Connection, Dialer } from "./dialer";
import { Outage } from "./failover";
import { failureOf, isErrorPage, isFinal, NoAnswer, NotSent, parseAnswer, Refusal, refusedWith, SILENCE, TooSlow } from "./failures";
import { IDENTIFY_PATH, type Identity, identityOf } from "./identity";
import { Inquiry } from "./inquiry";
import { Login } from "./login";
import { Members } from "./members";

/** Proxies close a connection that is idle for long. */
const HEARTBEAT_MAX_MS = 10_000;

export class Cluster implements Calls {
  readonly outage = new Outage();
  readonly connections = new Connections(
    (server, lifetime) => this.#connect(server, lifetime),
    () => this.settings.attemptMs,
  );
  readonly choice: Choice;
  readonly login: Login;
  readonly members: Members;
  readonly inquiry: Inquiry;
  readonly #dialer: Dialer;
  #hasWorked = false;

  constructor(
    readonly settings: Settings,
    readonly log: Log,
    private readonly onFirstAnswer: () => void,
  ) {
    this.choice = new Choice(this, () => this.#onWorking());
    this.login = new Login(this);
    this.members = new Members(this, this.choice);
    this.inquiry = new Inquiry(this, this.choice, this.members);
    this.#dialer = new Dialer(settings, log);
  }

  get certificate(): Certificate | undefined {
    return this.#dialer.certificate;
  }

  #onWorking(): void {
    if (!this.#hasWorked) this.onFirstAnswer();
    this.#hasWorked = true;
  }

  /** Until an endpoint has worked, an error page points to a wrong setting. */
  waitsOut(reason: string): boolean {
    return this.#hasWorked && isErrorPage(reason);
  }

  async post(server: Server, call: Call, signal?: AbortSignal, firstToken?: string): Promise<Answer> {
    const token = firstToken ?? (await this.login.currentToken(server, signal));
    try {
      return await this.postAs(token, server, call, signal);
    } catch (error) {
      if (!this.login.isCuredByLogin(token, refusedWith(error))) throw error;
      const newToken = await this.login.currentToken(server, signal);
      if (!call.onMessage) return this.postAs(newToken, server, call, signal);
      // If access control is still off, the next stream would be refused in the same way.
      if (token === "" && newToken === "") throw error;
      throw new NotSent(messageOf(error)); // Its owner must first see how far the stream has come.
    }
  }

  async postAs(token: string, server: Server, call: Call, signal?: AbortSignal): Promise<Answer> {
    const cluster = call.cluster ?? (await this.choice.nameFor(server, call.history, signal));
    const headers = headersFor(server, call.path, token, cluster);
    if (!call.waitsForLeader) headers["grpc-metadata-hasleader"] = "true";
    if (call.onMessage) headers["grpc-metadata-conclave-heartbeat-ms"] = Math.ceil(Math.min(call.timeoutMs / 3, HEARTBEAT_MAX_MS));
    const onAnswer = () => {
      if (call.history) call.history.cluster ||= cluster;
      this.#onWorking();
      this.members.onAnswer(server);
    };
    const lease = this.connections.lease(server, call.lane ?? (call.body.length > limits.SMALL_BYTES_MAX ? "large calls" : "calls"));
    try {
      const { status, body } = await this.#send(lease.connection, server, call, headers, signal, linesTo(call, onAnswer));
      if (status !== 200) throw failureOf(call.path, status, body);
      if (call.onMessage) throw new NoAnswer("it ended the stream");
      const answer = parseAnswer(body);
      onAnswer();
      lease.end(true);
      return answer;
    } catch (error) {
      // A large request that was given up may still be clogging its connection.
      const isHarmless = signal?.aborted ? call.body.length <= limits.SMALL_BYTES_MAX : isFinal(error) && !isErrorPage(error.reason);
      lease.end(isHarmless && refusedWith(error) !== "WRONG_CLUSTER");
      throw this.judge(error);
    }
  }

  /** A server of another cluster has done nothing, and is only one more server that does not work. */
  judge(error: unknown): unknown {
    if (!(error instanceof Refusal && error.reason === "WRONG_CLUSTER")) return error;
    this.choice.onWrongCluster();
    return new NotSent(error.message);
  }

  async identify(endpoint: string, timeoutMs: number, signal?: AbortSignal): Promise<Identity> {
    const lease = this.connections.lease({ endpoint }, "questions");
    let isLed = false;
    try {
      const answer = await this.#identifyOn(lease.connection, endpoint, timeoutMs, signal);
      isLed = answer.hasLeader && this.choice.mayUse(answer.cluster);
      return answer;
    } finally {
      lease.end(isLed);
    }
  }

  async #identifyOn(connection: Promise<Connection>, endpoint: string, timeoutMs: number, signal?: AbortSignal): Promise<Identity> {
    const call = { path: IDENTIFY_PATH, body: "{}", timeoutMs, endBy: now() + timeoutMs, maySeemSilent: true };
    try {
      const { status, body } = await this.#send(connection, { endpoint }, call, headersFor({ endpoint }, call.path), signal);
      return identityOf(status === 200 ? parseAnswer(body) : {});
    } catch (error) {
      throw new NotSent(messageOf(error)); // The call that this question prepares has not left.
    }
  }

  /** A learned address that now belongs to another cluster must get no password and no call. */
  async #connect({ endpoint, learnedFrom }: Server, lifetime: AbortSignal): Promise<Connection> {
    const connection = this.#dialer.dial(endpoint, lifetime);
    if (learnedFrom && (await this.#identifyOn(connection, endpoint, this.settings.attemptMs, lifetime)).cluster !== learnedFrom) {
      throw new NotSent("it is no longer a server of this cluster");
    }
    return connection;
  }

  async #send(
    opening: Promise<Connection>,
    { endpoint }: Server,
    call: Call,
    headers: OutgoingHttpHeaders,
    signal?: AbortSignal,
    onPiece?: (piece: Buffer) => void,
  ): Promise<Response> {
    const attempt = new AbortController();
    const giveUp = () => attempt.abort(new NoAnswer(SILENCE));
    let heardAt = now();
    const onHeard = () => {
      heardAt = now();
      if (heardAt > Math.max(call.endBy ?? Infinity, sentAt + call.timeoutMs)) {
        attempt.abort(new TooSlow("the call was still under way when its time was up"));
      }
    };
    const cancels = [
      onAbort(signal, giveUp),
      this.inquiry.watch(call.maySeemSilent ? undefined : endpoint, call.timeoutMs, () => heardAt, giveUp),
    ];
    let sentAt = heardAt;
    try {
      const connection = await within(opening, Infinity, attempt.signal);
      if (!connection) throw new NotSent(SILENCE);
      sentAt = heardAt = now();
      if (call.body.length > limits.SMALL_BYTES_MAX) cancels.push(this.#watchUpload(endpoint, call, onHeard));
      const response = await exchange(connection, { headers, body: call.body, onHeard, onPiece }, attempt.signal);
      if (!call.maySeemSilent) this.inquiry.roundTripMs = now() - sentAt;
      return response;
    } finally {
      for (const cancel of cancels) cancel();
    }
  }

  /** Kernels and proxies hide how far an upload has come. So it gets time by its size, while its server answers on another connection. */
  #watchUpload(endpoint: string, { body, timeoutMs }: Call, onHeard: () => void): () => void {
    const upload = new AbortController();
    const until = now() + (1000 * body.length) / limits.UPLOAD_RATE_MIN;
    void (async () => {
      while ((await sleep(timeoutMs / 3, upload.signal)) && now() < until)
        await this.identify(endpoint, timeoutMs, upload.signal).then(onHeard, ignore);
    })();
    return () => upload.abort();
  }
}

export function headersFor({ endpoint }: Server, path: string, token = "", cluster = ""): OutgoingHttpHeaders {
  return { ":authority": endpoint, ":path": path, ...(token && { authorization: token }), ...(cluster && { "conclave-cluster": cluster }) };
}

function linesTo({ path, onMessage }: Call, onAnswer: () => void): ((piece: Buffer) => void) | undefined {
  if (!onMessage) return undefined;
  const lines = new Lines();
  return piece => {
    for (const line of lines.add(piece)) {
      const { result, error } = parseAnswer(line);
      if (error) throw failureOf(path, 200, line);
      onAnswer();
      onMessage(fieldsOf(result));
    }
  };
}
