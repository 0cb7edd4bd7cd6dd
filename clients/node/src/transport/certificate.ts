import { X509Certificate } from "node:crypto";
import { wallClock } from "../time";

/** The lifetime of the certificate that was read from the client's file. */
export class Certificate {
  readonly #notBefore: number;
  readonly #notAfter: number;
  readonly fingerprint: string;

  constructor(
    private readonly file: string,
    text: string,
  ) {
    const leaf = new X509Certificate(text);
    this.#notBefore = leaf.validFromDate.getTime();
    this.#notAfter = leaf.validToDate.getTime();
    this.fingerprint = leaf.fingerprint256;
  }

  /** Agents renew after half to four fifths of the lifetime. */
  get isOverdue(): boolean {
    return wallClock() > this.#notAfter - (this.#notAfter - this.#notBefore) / 10;
  }

  get hasExpired(): boolean {
    return wallClock() >= this.#notAfter;
  }

  get complaint(): string {
    const time = new Date(this.#notAfter).toISOString().replace(".000", "");
    return `the client certificate ${this.file} ${this.hasExpired ? "expired" : "expires"} at ${time} and has not been renewed`;
  }
}
