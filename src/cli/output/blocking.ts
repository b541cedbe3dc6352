/** Leaves the pipes of standard output and error usable for the next command of a script. */

/**
 * Bun makes such a pipe non-blocking for every process that shares it, and does not undo that. A
 * later `curl` or `pg_dump` would then fail with EAGAIN as soon as the reader falls behind.
 */
export function restoreBlockingAtExit(): void {
  process.on('exit', () => {
    for (const stream of [process.stdout, process.stderr]) {
      if (!stream.isTTY) Object(stream)._handle?.setBlocking?.(true)
    }
  })
}
