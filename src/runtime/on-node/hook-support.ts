/** The first minor and patch version without the faults, by major version. Node 23 has none. */
const firstSound: Readonly<Record<number, readonly [minor: number, patch: number]>> = {
  22: [22, 3],
  24: [11, 1],
  25: [1, 0],
}

/**
 * Whether this version of Node has `module.registerHooks` without its early faults. With those,
 * imported CommonJS gets a reduced `require` that cannot load Express, and the code's own
 * `module.register` breaks later imports (nodejs/node, issues 57327 and 61801).
 */
export function hasSoundSyncHooks(version: string): boolean {
  const [major = 0, minor = 0, patch = 0] = version.split(/[.-]/).map(Number)
  const first = firstSound[major]
  if (first === undefined) return major > 25
  return minor > first[0] || (minor === first[0] && patch >= first[1])
}
