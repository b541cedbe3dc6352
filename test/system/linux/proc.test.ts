/** The list of processes leaves out the children of pid 2 only where that is the kernel's. */
import { expect, test } from 'bun:test'

test('in a pid namespace, the children of pid 2 are listed', async () => {
  const script = `import { allPids } from '../../../src/exec/process/proc.ts'
    console.log(process.ppid, allPids().includes(process.pid))`
  const shell = ['sh', '-c', '("$@"; true); true', 'sh']
  const inNamespace = ['unshare', '--pid', '--fork', '--mount-proc', ...shell]
  const child = Bun.spawn([...inNamespace, process.execPath, '--eval', script], {
    cwd: import.meta.dir,
  })
  expect(await child.stdout.text()).toBe('2 true\n')
})
