/**
 * Runs the writes of many connections together, at the end of a turn of the event loop. A write
 * that has to wake its reader costs far more than one whose reader is still busy with the last.
 */

export interface BatchedWriter {
  writePending(): void
  /** Reports the error of `writePending`, and closes the connection. */
  writeFailed(error: unknown): void
}

let writers: BatchedWriter[] = []

export function writeSoon(writer: BatchedWriter): void {
  if (writers.push(writer) === 1) setImmediate(writeAll)
}

let turnEnd: Promise<void> | undefined

/** For a writer that is an asynchronous loop. It resumes together with the others. */
export function endOfTurn(): Promise<void> {
  turnEnd ??= new Promise(resolve => {
    setImmediate(() => {
      turnEnd = undefined
      resolve()
    })
  })
  return turnEnd
}

/** A bug costs only this writer's connection, and not the rest of the batch. */
export function writeNow(writer: BatchedWriter): void {
  try {
    writer.writePending()
  } catch (error) {
    writer.writeFailed(error)
  }
}

function writeAll(): void {
  const batch = writers
  writers = []
  for (const writer of batch) writeNow(writer)
}
