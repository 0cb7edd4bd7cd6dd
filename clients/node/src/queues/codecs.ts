// How the data of tasks and their results become bytes.
import { checkBytes } from "../checks";
import { type Bytes, fieldsOf } from "../wire/json";
import { readJson, writeJson } from "./exact-json";
import { checkSpelling } from "./spelling";

export interface Codec<T = unknown> {
  encode(value: T): Bytes;
  decode(bytes: Buffer): T;
}

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Validation<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** An overload with this type comes before one with `Schema`, because a schema of ArkType is a function too, which returns its errors. */
export interface StandardSchema<T> {
  readonly "~standard": { readonly validate: (value: unknown) => Validation<T> | Promise<Validation<T>> };
}

/** A function that returns the checked value or throws, or a Standard Schema, such as one of Zod, Valibot or ArkType. */
export type Schema<T> = StandardSchema<T> | ((value: unknown) => T);

const json: Codec = {
  encode: value => (value === undefined ? "" : writeJson(value)),
  decode: bytes => (bytes.length === 0 ? undefined : readJson(bytes)),
};

/** @internal A worker of any language stores this, followed by the cause, in place of a result that it cannot encode. */
export const UNENCODABLE = "conclave: unencodable result: ";

const text: Codec<string> = { encode: value => checkBytes("the value", value), decode: bytes => bytes.toString() };
const bytes: Codec<Uint8Array> = { encode: value => checkBytes("the value", value), decode: value => value };

/** `json` is the default. With it, an empty value is `undefined`. */
export const codecs = { json, text, bytes } as const;

/** @internal */
export async function validate<T>(schema: Schema<T>, value: unknown): Promise<T> {
  const checked = await applySchema(schema, value);
  await checkSpelling(value, checked, watched => applySchema(schema, watched));
  return checked;
}

async function applySchema<T>(schema: Schema<T>, value: unknown): Promise<T> {
  if (!("~standard" in schema)) return schema(value);
  const result = await schema["~standard"].validate(value);
  if (!result.issues) return result.value;
  const problems = result.issues.map(({ path = [], message }) => {
    const field = path.map(part => String(typeof part === "object" ? fieldsOf(part).key : part)).join(".");
    return field ? `the field ${JSON.stringify(field)}: ${message}` : message;
  });
  throw new TypeError(`the task's data does not fit its schema: ${problems.join("; ")}`);
}
