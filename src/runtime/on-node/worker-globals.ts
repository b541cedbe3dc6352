/** The globals that both Cloudflare Workers and Bun have, and Node lacks. */

export function addWorkerGlobals(): void {
  Object.assign(globalThis, { self: globalThis })
  // Node has it from version 21 on.
  if (!('navigator' in globalThis)) Object.assign(globalThis, { navigator: {} })
  Object.assign(Headers.prototype, { getAll })
}

function getAll(this: Headers, name: string): string[] {
  if (name.toLowerCase() === 'set-cookie') return this.getSetCookie()
  throw new TypeError('getAll() can only be used with the header name "Set-Cookie"')
}
