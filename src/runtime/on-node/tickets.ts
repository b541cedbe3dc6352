/**
 * Node cannot map the memory of `Tickets`, so it writes to its file what fnd needs to know to stop
 * an instance. It cannot take a ticket atomically either, so fnd never recalls its calls.
 */
import { writeSync } from 'node:fs'
import type { RuntimeTickets } from '../admission.ts'
import { backgroundAt, exitsAt } from '../tickets.ts'

export function openTickets(fd: number): RuntimeTickets {
  const write = (at: number, value: number) => writeSync(fd, Int32Array.of(value), 0, 4, 4 * at)
  let backgroundTasks = 0
  return {
    // This value is not shared, and so fnd issues no tickets.
    isChecked: false,
    take: () => true,
    set exitsOnSigterm(exits: boolean) {
      write(exitsAt, Number(exits))
    },
    countBackgroundTask(change) {
      backgroundTasks += change
      write(backgroundAt, backgroundTasks)
    },
  }
}
