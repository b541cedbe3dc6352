import { deferJit, lastTierThreshold, needsLastTierThreshold } from './base/jit.ts'

deferJit()
// A link with the name of Fn's balancer takes that program's arguments.
const argv = [...(/(^|\/)fnlb$/.test(process.argv0) ? ['lb'] : []), ...process.argv.slice(2)]
if (needsLastTierThreshold(argv, process.env)) {
  const { execSelfWith } = await import('./linux/exec-self.ts')
  execSelfWith(lastTierThreshold.name, lastTierThreshold.value)
}
// Imported only now, so that a server does not load them twice.
const [{ linux }, { runCli }, { Terminal }] = await Promise.all([
  import('./cli/local/linux.ts'),
  import('./cli/program.ts'),
  import('./cli/terminal.ts'),
])
const exitCode = await runCli({ argv, env: process.env, terminal: new Terminal(), machine: linux })
// Connections kept alive by fetch would hold the process for seconds.
process.exit(exitCode)
