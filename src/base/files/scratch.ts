import { existsSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'

const tmpfsMagic = 0x0102_1994

/** For temporary files of any size. On Debian 13 and Fedora, `/tmp` takes memory from the apps. */
export function largeTmpDir(): string {
  const usual = tmpdir()
  const isMemory = usual === '/tmp' && existsSync(usual) && statfsSync(usual).type === tmpfsMagic
  return isMemory && existsSync('/var/tmp') ? '/var/tmp' : usual
}

const removeAtEndOfInput = `await Bun.stdin.text()
require('node:fs').rmSync(process.cwd(), { recursive: true, force: true })`

/**
 * Removes a private directory when this process ends, also by SIGKILL or a closed terminal. Another
 * process waits for that, until the result is disposed.
 */
export function removeAfterExit(dir: string): Disposable {
  const remover = Bun.spawn([process.execPath, '-e', removeAtEndOfInput], {
    cwd: dir,
    env: { BUN_BE_BUN: '1' },
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  })
  return { [Symbol.dispose]: () => remover.kill('SIGKILL') }
}
