/** Notes in a service's log the fixed ports that fnd has moved, which nothing else can reach. */
import type { BindWatch } from '../process/sockets/binds.ts'

const notesMax = 16

/** Covers the ports that are bound now, and later ones. */
export function noteMovedPorts(
  binds: BindWatch | undefined,
  served: readonly unknown[],
  note: (text: string) => void,
): void {
  let count = 0
  const onBind = (port: number) => {
    if (served.includes(port) || ++count > notesMax) return
    note(
      `port ${port} was moved, so that instances do not collide: only this instance reaches it, ` +
        `at 127.0.0.1:${port}. To let others connect, deploy its command with --start and --tcp ${port}`,
    )
  }
  for (const port of binds?.bound().keys() ?? []) onBind(port)
  binds?.onBind(onBind)
}
