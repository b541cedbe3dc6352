/** A script can go on writing to the pipes that it has shared with fnd. */
import { expect, test } from 'bun:test'
import { constants } from 'node:fs'
import { binary } from './fnd.ts'

test.each(['--version', 'no-such-command'])('fnd %s leaves its pipes blocking', async argument => {
  const flags = 'grep -h ^flags /proc/self/fdinfo/1 /proc/self/fdinfo/2'
  const child = Bun.spawn(['sh', '-c', `"$0" ${argument}; ${flags}`, binary], { stderr: 'pipe' })
  const [output] = await Promise.all([child.stdout.text(), child.stderr.text()])
  const modes = Array.from(output.matchAll(/^flags:\s+(\d+)$/gm), ([, octal = '']) =>
    Number.parseInt(octal, 8) & constants.O_NONBLOCK ? 'non-blocking' : 'blocking',
  )
  expect(modes).toEqual(['blocking', 'blocking'])
})
