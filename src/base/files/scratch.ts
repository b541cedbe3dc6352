import { existsSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'

const tmpfsMagic = 0x0102_1994

/** For temporary files of any size. On Debian 13 and Fedora, `/tmp` takes memory from the apps. */
export function largeTmpDir(): string {
  const usual = tmpdir()
  const isMemory = usual === '/tmp' && existsSync(usual) && statfsSync(usual).type === tmpfsMagic
  return isMemory && existsSync('/var/tmp') ? '/var/tmp' : usual
}
