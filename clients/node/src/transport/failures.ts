// Why an attempt at one server has failed.
import { STATUS_CODES } from "node:http";
import * as reasons from "../generated/reasons";
import { fieldsOf, listOf, textOf } from "../wire/json";

/** This is the reason for a request that was applied. */
export const ANSWER_TOO_LARGE = "APPLIED_BUT_ANSWER_TOO_LARGE";
export const SILENCE = "no answer in time";

/** An answer that says no. The request had no effect, unless the reason says otherwise. */
export class Refusal extends Error {
  constructor(
    readonly reason: string,
    message: string,
  ) {
    super(message);
  }
}

/** The request may have taken effect. */
export class NoAnswer extends Error {}

/** The request never left this process, or never reached its cluster. */
export class NotSent extends NoAnswer {}

/** The call was still advancing when its caller's time was up. */
export class TooSlow extends NoAnswer {}

export function refusedWith(error: unknown): string {
  return error instanceof Refusal ? error.reason : "";
}

export function mayHaveBeenApplied(error: unknown): boolean {
  return !(error instanceof Refusal || error instanceof NotSent);
}

/** Says whether no other server would answer better. */
export function isFinal(error: unknown): error is Refusal {
  return error instanceof Refusal && !reasons.SERVER_TROUBLE.has(error.reason);
}

/** Says whether the reason is that of a proxy's error page that may pass. A request that is too large for the proxy will always be. */
export function isErrorPage(reason: string): boolean {
  const [kind, number] = reason.split("_");
  const code = Number(number);
  return (kind === "HTTP" && code !== 413) || (kind === "GRPC" && !(code >= 1 && code <= 16));
}

/** How a server answers a route that it lacks. A proxy that has lost its route uses other words. */
const UNKNOWN_ROUTE = "not found\n";

export function parseAnswer(text: string): Record<string, unknown> {
  let answer: unknown;
  try {
    answer = JSON.parse(text);
  } catch {
    // The parser's own message would quote the text.
  }
  if (fieldsOf(answer) !== answer) throw new NoAnswer("its response is not a JSON object");
  return fieldsOf(answer);
}

/** Classifies the body of a response that is no success, or the last line of a stream. */
export function failureOf(path: string, httpStatus: number, body: string): Refusal | NoAnswer {
  let fields: Record<string, unknown> = {};
  try {
    fields = parseAnswer(body);
  } catch {
    // Proxies, and the server's own HTTP layer, explain their errors in plain text.
  }
  if (typeof fields.error === "object") fields = fieldsOf(fields.error); // A stream wraps its error.
  const status = typeof fields.http_code === "number" ? fields.http_code : httpStatus;
  const code = typeof fields.code === "number" ? fields.code : 0;
  const page = `HTTP ${httpStatus} ${STATUS_CODES[httpStatus] ?? ""} ${body.slice(0, 300)}`.replace(/\s+/g, " ").trim();
  const message = textOf(fields.message) || page;
  const text = message.replace(/^etcdserver: /, "");
  const reason = textOf(fieldsOf(listOf(fields.details)[0]).reason) || reasons.ofText(message);

  if (reason === ANSWER_TOO_LARGE) return new Refusal(reason, "the answer is too large: read fewer keys in one request");
  // A server says this of a write that it has proposed, and that may still be committed.
  if (reason === "UNKNOWN_OUTCOME") return new NoAnswer(withoutReason(text, reason));
  if (reason) return new Refusal(reason, withoutReason(text, reason));
  if (status === 404 && code === 0) {
    return body === UNKNOWN_ROUTE && path.startsWith("/v1/")
      ? new Refusal("NOT_YET", `the server is too old for ${path}; upgrade all servers of the cluster`)
      : new NoAnswer(`it does not serve ${path}, so it is a proxy without that route, or another program`);
  }
  if (!(status >= 400 && status < 499) || status === 408 || (status === 429 && code === 0)) return new NoAnswer(text);
  return new Refusal(code === 0 ? `HTTP_${status}` : `GRPC_${code}`, text);
}

/** Classifies the `grpc-message` with which a server has ended a stream. */
export function failureOfStream(encodedMessage: string): Refusal | NoAnswer {
  const bytes = encodedMessage.replace(/%([0-9a-f]{2})/gi, (_, digits: string) => String.fromCharCode(parseInt(digits, 16)));
  const message = Buffer.from(bytes, "latin1").toString();
  const reason = /^([A-Z][A-Z_]{2,}): /.exec(message)?.[1] ?? reasons.ofText(message);
  return reason ? new Refusal(reason, withoutReason(message, reason)) : new NoAnswer(`it ended the stream${message && `: ${message}`}`);
}

function withoutReason(text: string, reason: string): string {
  return text.startsWith(`${reason}: `) ? text.slice(reason.length + 2) : text;
}
