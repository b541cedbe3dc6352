/**
 * A prefix for commands that install packages. Under root, the runner gives some test files a
 * network with only loopback, from which no registry can be reached.
 */
export const inRunnerNetwork: readonly string[] =
  process.getuid?.() === 0 ? ['nsenter', '--net', '--target', `${process.ppid}`] : []
