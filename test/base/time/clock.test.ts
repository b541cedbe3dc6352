import { expect, test } from 'bun:test'

// Bun warns only once in a process, so each case needs its own.
test.each(['systemClock', 'backgroundClock'])('%s runs an overdue timer quietly', name => {
  const script = `import { ${name} } from '../../../src/base/time/clock.ts'
    const keepAlive = setInterval(() => {}, 1000)
    ${name}.after(-500, () => {
      console.log('ran')
      clearInterval(keepAlive)
    })`
  const child = Bun.spawnSync([process.execPath, '-e', script], { cwd: import.meta.dir })
  expect(`${child.stderr}${child.stdout}`).toBe('ran\n')
})
