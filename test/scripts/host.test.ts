import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { bunOf, machineOf } from '../../scripts/build/targets.ts'
import { bunFiles, linuxAdvice, npmLaunch, signalsToForward } from '../../scripts/host.mjs'

test.each([
  ['linux', 'x64', false],
  ['linux', 'arm64', true],
  ['darwin', 'arm64', false],
  ['win32', 'x64', false],
])('on %s %s, Bun is found without its install script', (platform, arch, isMusl) => {
  const { name, file } = bunOf(machineOf(platform, arch, !isMusl))
  expect(bunFiles(platform, arch, isMusl)).toContain(`${name}/${file}`)
})

test('only Windows starts npm with a shell', () => {
  expect(npmLaunch(['ci'], 'win32')).toEqual({ file: 'npm ci', args: [], shell: true })
  expect(npmLaunch(['ci'], 'darwin')).toEqual({ file: 'npm', args: ['ci'], shell: false })
})

test('Ctrl-C does not reach a program twice', () => {
  expect(signalsToForward('linux', true)).not.toContain('SIGINT')
  expect(signalsToForward('darwin', false)).toContain('SIGINT')
  expect(signalsToForward('win32', false)).toEqual([])
})

test('npm start says in two lines where a server runs, and npm test that it needs Linux', () => {
  expect(linuxAdvice('start', 'linux')).toBeUndefined()
  expect(linuxAdvice('test', 'linux')).toBeUndefined()
  expect(linuxAdvice('start', 'win32')).toMatch(/^dist\\fnd\.exe .*WSL 2.*container\.\n.*x64$/)
  expect(linuxAdvice('start', 'darwin')).toMatch(/^dist\/fnd .*machine or in a container\.\n.*$/)
  expect(linuxAdvice('test', 'darwin')).toStartWith('The tests need Linux.')
})

function startBun(code: string) {
  const script = join(import.meta.dir, '../../scripts/bun.mjs')
  return Bun.spawn(['node', script, '-e', code], { stdio: ['ignore', 'pipe', 'ignore'] })
}

test("a program's signal and exit code pass through the script that starts it", async () => {
  const child = startBun(`process.on('SIGTERM', () => process.exit(7))
    console.log('ready')
    setTimeout(() => {}, 60_000)`)
  await child.stdout.getReader().read()
  child.kill('SIGTERM')
  expect(await child.exited).toBe(7)
})

test('a program that SIGINT ends also ends its script with that signal', async () => {
  const child = startBun(`console.log('ready'); setTimeout(() => {}, 60_000)`)
  await child.stdout.getReader().read()
  child.kill('SIGINT')
  await child.exited
  expect(child.signalCode).toBe('SIGINT')
})
