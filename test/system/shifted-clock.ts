/**
 * Returns the arguments with which `env` runs a program on a clock that is off by `offset`, such as
 * `-1d`. The `faketime` command is avoided: it fails if an earlier process with the same pid has
 * left its semaphore in /dev/shm, whereas the library continues. The loader expands `$LIB`.
 */
export function shiftedClock(offset: string): string[] {
  const library = '/usr/$LIB/faketime/libfaketime.so.1'
  return [`LD_PRELOAD=${library}`, `FAKETIME=${offset}`, 'FAKETIME_DONT_FAKE_MONOTONIC=1']
}
