/** Describes what a switch to another version changes besides the code. Pure. */

/** The fields of a version, as the API returns it, that are compared. */
interface Compared {
  readonly memory: number
  readonly timeout: number
  readonly idle_timeout: number
  readonly config: Readonly<Record<string, unknown>>
  readonly differing_secrets?: readonly string[] | undefined
  readonly settings?: Readonly<Record<string, string>> | undefined
}

interface Difference {
  readonly name: string
  readonly before: unknown
  readonly after: unknown
}

/** Config values are left out, because they may hold a password and end up in a CI log. */
export function describeVersionChanges(from: Compared, to: Compared): string[] {
  const config = differencesOf(from.config, to.config).map(({ name, before, after }) => {
    if (before === undefined) return `config ${name} is added`
    return `config ${name} ${after === undefined ? 'is removed' : 'gets another value'}`
  })
  const settings = differencesOf(settingsOf(from), settingsOf(to)).map(
    ({ name, before = 'unset', after = 'unset' }) => `${name} changes from ${before} to ${after}`,
  )
  const secrets = (to.differing_secrets ?? []).map(name => `secret ${name} is as it was then`)
  return [...config, ...secrets, ...settings]
}

function settingsOf({ memory, timeout, idle_timeout, settings }: Compared): object {
  return {
    memory: `${memory} MiB`,
    timeout: `${timeout} s`,
    'idle-timeout': `${idle_timeout} s`,
    ...settings,
  }
}

function differencesOf(from: object, to: object): Difference[] {
  const before = new Map(Object.entries(from))
  const after = new Map(Object.entries(to))
  return [...new Set([...before.keys(), ...after.keys()])]
    .sort()
    .map(name => ({ name, before: before.get(name), after: after.get(name) }))
    .filter(one => one.before !== one.after)
}
