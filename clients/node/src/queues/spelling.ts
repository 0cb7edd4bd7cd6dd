// A schema that strips `order_id` and gives `orderId` its default has changed the value. A schema does not list its fields, but shows
// them by what it reads.
import { fieldAt, stepTo } from "./exact-json";

function isPlain(value: unknown): value is Record<string, unknown> {
  return Array.isArray(value) || (typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype);
}

/** Calls no getter, because that of a rounded number throws. */
function ownValue(holder: object, key: string): unknown {
  return Object.getOwnPropertyDescriptor(holder, key)?.value;
}

function hasLostKeys(given: unknown, checked: unknown): boolean {
  if (!isPlain(given) || typeof checked !== "object" || checked === null) return false;
  return Object.keys(given).some(key => !(key in checked) || hasLostKeys(ownValue(given, key), ownValue(checked, key)));
}

function lettersOf(name: string): string {
  return name.replace(/[_-]/g, "").toLowerCase();
}

/** @internal If `check` has dropped a field, this runs it again, and throws if it asks for that field only in another spelling. */
export async function checkSpelling(given: unknown, checked: unknown, check: (value: unknown) => unknown): Promise<void> {
  if (!hasLostKeys(given, checked)) return;
  const visits = new Map<object, { path: string; asked: Set<string>; proxy: object }>();
  function watched(value: unknown, path: string): unknown {
    if (!isPlain(value)) return value;
    const known = visits.get(value);
    if (known) return known.proxy;
    const asked = new Set<string>();
    const proxy = new Proxy(value, {
      has: (target, key) => asked.add(String(key)) && key in target,
      get: (target, key) => asked.add(String(key)) && watched(Reflect.get(target, key), path + stepTo(target, String(key))),
    });
    visits.set(value, { path, asked, proxy });
    return proxy;
  }
  try {
    await check(watched(given, ""));
  } catch {
    return; // The value itself has passed, so this is about the proxy, which structuredClone refuses.
  }
  for (const [value, { path, asked }] of visits) {
    const missing = new Map([...asked].filter(name => !(name in value)).map(name => [lettersOf(name), name]));
    for (const key of Object.keys(value)) {
      const name = asked.has(key) ? undefined : missing.get(lettersOf(key));
      if (name !== undefined)
        throw new TypeError(`${fieldAt(`${path}.${name}`)} is missing, but there is ${JSON.stringify(key)}, which is spelled differently`);
    }
  }
}
