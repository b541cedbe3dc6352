import { execFile, spawn } from 'node:child_process'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { execa } from 'execa'
import { setVariable } from './support/clients.js'
import { defer, failure, sample } from './support/observe.js'
import { flood } from './support/streams.js'

const fields =
  (...names) =>
  error =>
    names.map(name => error[name])

export default sample({
  exitCode: () => failure(execa('sh', ['-c', 'echo no >&2; exit 3']), fields('exitCode', 'stderr')),
  timeout: () => failure(execa('sleep', ['60'], { timeout: 50 }), fields('timedOut', 'signal')),
  cancel: () =>
    failure(
      execa('sleep', ['60'], { cancelSignal: AbortSignal.timeout(50) }),
      fields('isCanceled'),
    ),
  maxBuffer: () =>
    failure(execa('head', ['-c', '5000', '/dev/zero'], { maxBuffer: 1000 }), fields('isMaxBuffer')),
  missingProgram: () => failure(execa('no-such-program'), fields('code')),
  largePipe: async () =>
    (await execa('cat', { input: Buffer.alloc(2 ** 22) }).pipe('wc', ['-c'])).stdout,
  onlyGivenVariables: async () =>
    (await execa('/usr/bin/env', { env: { A: '1' }, extendEnv: false })).stdout,
  async changedVariable() {
    setVariable('SAMPLE_VALUE', 'set')
    return (await promisify(execFile)('printenv', ['SAMPLE_VALUE'])).stdout
  },
  builtInMaxBuffer: () => failure(promisify(execFile)('head', ['-c', '2000000', '/dev/zero'])),
  extraDescriptor: () =>
    text(
      spawn('sh', ['-c', 'echo third >&3'], { stdio: ['ignore', 'ignore', 'ignore', 'pipe'] })
        .stdio[3],
    ),
  inputBackPressure() {
    const { stream, outcome } = flood()
    const child = spawn('sleep', ['60'])
    defer(() => child.kill())
    stream.pipe(child.stdin.on('error', () => {}))
    return outcome()
  },
})
