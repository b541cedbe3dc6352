/** The type of a process, from its name: `worker` for `worker.2`, and `web` for `web`. Pure. */
export function processTypeOf(name: string): string {
  return name.replace(/\.\d+$/, '')
}
