import { lookup } from "node:dns/promises";
import { once } from "node:events";
import * as http2 from "node:http2";
import * as net from "node:net";
import * as tls from "node:tls";
import { messageOf } from "../errors";
import * as limits from "../generated/limits";
import type { Log } from "../log";
import { parseAddress } from "../settings/addresses";
import { canBeReadAgain, readTlsFiles, secureContextOf, type TlsFiles } from "../settings/files";
import type { Settings } from "../settings/settings";
import { after, setInterval } from "../time";
import { ignore, onAbort, withAnySignal, within } from "../waiting";
import { Certificate } from "./certificate";
import { NotSent, SILENCE } from "./failures";

/** A name whose addresses are known waits only this long for newer ones. */
const LOOKUP_TIMEOUT_MS = 250;
/** The default of 64 KiB would make a large answer take many round trips. */
const WINDOW_BYTES = 4 * 1024 * 1024;
/** With the default of 10 MB, Node refuses new calls while a few large ones are under way. */
const SESSION_MEMORY_MB = 1024;
/** Timers stand still while the machine is suspended, so the certificate is compared with the clock this often. */
const CERTIFICATE_CHECK_INTERVAL_MS = 1000;

const NEEDS_HTTP2 = "this library needs HTTP/2 and gRPC all the way to the server, so check any proxy and the TLS options";
const NEEDS_TLS = "it speaks only TLS, so set the option cacert or CONCLAVE_CACERT, or begin the endpoint with https://";

export type Connection = http2.ClientHttp2Session;

/** For a connection that its peer has ended with an error, the last stream that the peer may have handled. */
export const lastStreamsBeforeError = new WeakMap<Connection, number>();

/** Makes connections, with the TLS files as they are then. */
export class Dialer {
  /** The last addresses of each host, so that an outage of DNS is none of the client. */
  readonly #addresses = new Map<string, string[]>();
  readonly #lookups = new Map<string, Promise<void>>();
  #secureContext?: tls.SecureContext;
  #tlsTexts = "";
  #certificate?: Certificate;
  #reportedFingerprint = "";

  constructor(
    private readonly settings: Settings,
    private readonly log: Log,
  ) {
    // A client that opens no new connection would not read its files before the certificate ends.
    const check = () => this.#certificate?.isOverdue && this.#currentContext();
    if (settings.tls?.paths.cert) setInterval(check, CERTIFICATE_CHECK_INTERVAL_MS).unref();
  }

  /** The certificate that was last read from the client's file. */
  get certificate(): Certificate | undefined {
    return this.#certificate;
  }

  /** Returns once the server has shown that it speaks HTTP/2. The connection lasts until the signal is aborted. */
  async dial(endpoint: string, lifetime: AbortSignal): Promise<Connection> {
    const { host, port } = parseAddress(endpoint)!;
    const late = new AbortController();
    const cancelTimer = after(this.settings.attemptMs, () => late.abort());
    let socket: net.Socket | undefined;
    try {
      return await withAnySignal([lifetime, late.signal], async signal => {
        socket = await this.#connect(await this.#addressesOf(host, signal), port, signal);
        if (this.settings.tls) {
          const name = host.replace(/\.$/, "");
          const servername = net.isIP(name) ? undefined : name;
          socket = tls.connect({ socket, host: name, servername, secureContext: this.#currentContext(), ALPNProtocols: ["h2"] });
          await once(socket.on("error", ignore), "secureConnect", { signal });
        }
        return await greet(socket, lifetime, signal);
      });
    } catch (error) {
      socket?.destroy();
      throw new NotSent(late.signal.aborted || lifetime.aborted ? SILENCE : messageOf(error).trim());
    } finally {
      cancelTimer();
    }
  }

  async #addressesOf(host: string, signal: AbortSignal): Promise<string[]> {
    if (net.isIP(host)) return [host];
    const asking =
      this.#lookups.get(host) ??
      lookup(host, { all: true })
        .then(
          found =>
            void this.#addresses.set(
              host,
              found.map(each => each.address),
            ),
        )
        .finally(() => this.#lookups.delete(host));
    this.#lookups.set(host, asking);
    await (this.#addresses.has(host) ? within(asking.catch(ignore), LOOKUP_TIMEOUT_MS, signal) : within(asking, Infinity, signal));
    return shuffled(this.#addresses.get(host) ?? []);
  }

  async #connect(addresses: string[], port: number, signal: AbortSignal): Promise<net.Socket> {
    let failure: unknown = new Error("its name has no address");
    for (const host of addresses) {
      signal.throwIfAborted();
      const socket = net.connect({ host, port, noDelay: true }).on("error", ignore);
      // An address that drops all packets must leave time for the others.
      const limit = host === addresses.at(-1) ? Infinity : Math.min(limits.ADDRESS_TIMEOUT_MS, this.settings.attemptMs / 2);
      try {
        if (await within(once(socket, "connect"), limit, signal)) return socket;
      } catch (error) {
        failure = error;
      }
      socket.destroy();
    }
    throw failure;
  }

  /** Warns once of each overdue certificate. */
  #currentContext(): tls.SecureContext {
    const { paths, texts: first } = this.settings.tls!;
    try {
      const texts = [paths.ca, paths.cert, paths.key].every(path => !path || canBeReadAgain(path)) ? readTlsFiles(paths) : undefined;
      if (texts && JSON.stringify(texts) !== this.#tlsTexts) this.#load(paths, texts);
    } catch {
      // An agent may be halfway through renewing the files, so the last good ones stay in use.
    }
    const context = this.#secureContext ?? this.#load(paths, first);
    if (this.#certificate?.isOverdue && this.#certificate.fingerprint !== this.#reportedFingerprint) {
      this.#reportedFingerprint = this.#certificate.fingerprint;
      this.log("warn", this.#certificate.complaint);
    }
    return context;
  }

  #load(paths: TlsFiles, texts: TlsFiles): tls.SecureContext {
    this.#secureContext = secureContextOf(paths, texts);
    this.#tlsTexts = JSON.stringify(texts);
    if (paths.cert && texts.cert) this.#certificate = new Certificate(paths.cert, texts.cert);
    return this.#secureContext;
  }
}

/** No request goes out before the server's settings have come, so a failure until then leaves no write in doubt. */
async function greet(socket: net.Socket, lifetime: AbortSignal, signal: AbortSignal): Promise<Connection> {
  const greeted = Promise.withResolvers<true>();
  const connection = http2.connect(socket instanceof tls.TLSSocket ? "https://conclave" : "http://conclave", {
    createConnection: () => socket,
    maxSessionMemory: SESSION_MEMORY_MB,
    settings: { enablePush: false, initialWindowSize: WINDOW_BYTES },
  });
  connection.once("remoteSettings", () => greeted.resolve(true));
  connection.on("error", (error: Error) => greeted.reject(new Error(`${error.message.trim()} (${NEEDS_HTTP2})`)));
  connection.once("close", () => greeted.reject(new Error(`it closed the connection (if it always does: ${NEEDS_HTTP2})`)));
  connection.on("goaway", (code: number, lastStream: number) => {
    if (code !== http2.constants.NGHTTP2_NO_ERROR) lastStreamsBeforeError.set(connection, lastStream);
    if (code === http2.constants.NGHTTP2_INADEQUATE_SECURITY && !(socket instanceof tls.TLSSocket))
      connection.destroy(new Error(NEEDS_TLS));
  });
  // The connection reports an error only once its socket is closed. That stays open after an alert of TLS, as for a missing certificate.
  socket.on("error", () => socket.destroy());
  onAbort(lifetime, () => {
    connection.destroy();
    socket.destroy(); // Otherwise it would wait for a silent server to read the goodbye.
  });
  if (!(await within(greeted.promise, Infinity, signal))) throw new Error(SILENCE);
  connection.setLocalWindowSize(4 * WINDOW_BYTES);
  return connection;
}

export function shuffled<T>(list: readonly T[]): T[] {
  return list
    .map(value => ({ value, rank: Math.random() }))
    .sort((one, other) => one.rank - other.rank)
    .map(each => each.value);
}
