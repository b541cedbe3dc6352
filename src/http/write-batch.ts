/**
 * Runs the writes of many connections together, at the end of a turn of the event loop. A write
 * that has to wake its reader costs far more than one whose reader is still busy with the last.
 */

export interface BatchedWriter {
  /** Must not throw. */
  writePending(): void
}

let writers: BatchedWriter[] = []

export function writeSoon(writer: BatchedWriter): void {
  if (writers.push(writer) === 1) setImmediate(writeAll)
}

function writeAll(): void {
  const batch = writers
  writers = []
  for (const writer of batch) writer.writePending()
}
