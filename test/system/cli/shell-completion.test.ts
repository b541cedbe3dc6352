/** Runs the completion scripts in bash, zsh and fish, which must be installed. */
import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type FixtureServer, startFixtureServer } from '../../cli/fixture-server.ts'
import { bareEnv, cliBinary } from '../../cli/run-cli.ts'

let server: FixtureServer
let dir: string

beforeAll(() => {
  server = startFixtureServer()
  server.rows.apps.push({ id: 'app1', name: 'shop' }, { id: 'app2', name: 'blog' })
  server.rows.fns.push({ id: 'fn1', name: 'pay', app_id: 'app1' })
  server.rows.fns.push({ id: 'fn2', name: 'q&a$x', app_id: 'app2' })
  server.rows.triggers.push({ id: 't1', name: 'hook', app_id: 'app1', fn_id: 'fn1' })
  dir = mkdtempSync(join(tmpdir(), 'fnd-completion-'))
  // The scripts look for `fnd` in PATH.
  symlinkSync(cliBinary, join(dir, 'fnd'))
  writeFileSync(join(dir, 'source.ts'), '')
})
afterAll(() => {
  server[Symbol.dispose]()
  rmSync(dir, { recursive: true })
})

async function shell(command: string[], input = ''): Promise<{ out: string; code: number }> {
  const env = { ...bareEnv({ server }), PATH: `${dir}:/usr/bin:/bin`, HOME: dir, TERM: 'dumb' }
  const child = Bun.spawn(command, { env, cwd: dir, stdin: new Blob([input]), stderr: 'pipe' })
  const [out, errors, code] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
    child.exited,
  ])
  expect(errors).toBe('')
  return { out, code }
}

describe('completion scripts', () => {
  const bash = (words: string) => {
    const count = words.split(' ').length
    return shell([
      'bash',
      '--norc',
      '-c',
      `source <(fnd completion bash); source <(fnd completion bash)
       COMP_WORDS=(fnd ${words}); COMP_CWORD=${count}
       _fnd_complete; printf '%s\\n' "\${COMPREPLY[@]}"`,
    ])
  }

  test('complete in bash', async () => {
    expect(await bash('dep')).toEqual({ out: 'deploy\n', code: 0 })
    expect(await bash('call shop/')).toEqual({ out: 'shop/pay\n', code: 0 })
    expect(await bash('deploy sou')).toEqual({ out: '\n', code: 0 })
  })

  test('quote names in bash as the typed word is quoted', async () => {
    expect((await bash('call blog/')).out).toBe('blog/q\\&a\\$x\n')
    expect((await bash("call 'blog/q\\&'")).out).toBe('blog/q\\&a\\$x\n')
    expect((await bash(`call "'blog/q"`)).out).toBe('blog/q&a$x\n')
    expect((await bash(`call '"blog/q'`)).out).toBe('blog/q&a\\$x\n')
  })

  test('never execute typed words in bash', async () => {
    await bash(`call '$(touch${'$'}{IFS}ran)'`)
    expect(await Bun.file(join(dir, 'ran')).exists()).toBe(false)
  })

  test('complete in zsh', async () => {
    // zsh's completion only runs inside a line editor, so stubs print what they receive.
    const script = `autoload -Uz compinit && compinit -u -d '${dir}/dump'
      source <(fnd completion zsh)
      print -r -- "\${_comps[fnd]}"
      _describe() { shift 2; print -r -- "\${(P@)2}" "\${@[3,-1]}"; }
      _files() { print files; }
      words=(fnd call shop/) CURRENT=3; _fnd
      words=(fnd call '') CURRENT=3; _fnd
      words=(fnd deploy '') CURRENT=3; _fnd
      words=(fnd comple) CURRENT=2; _fnd`
    const { out, code } = await shell(['zsh', '-f', '-c', script])
    expect(code).toBe(0)
    const lines = out.split('\n').map(line => line.trimEnd())
    expect(lines[0]).toBe('_fnd')
    expect(lines[1]).toContain('shop/pay:')
    expect(lines[2]).toContain('blog/: shop/:')
    expect(lines[3]).toBe('files')
    expect(lines[4]).toStartWith('completion:print a shell completion script')
  })

  test('complete in fish', async () => {
    const complete = async (line: string) => {
      const script = `fnd completion fish | source; complete -C '${line}'`
      const { out, code } = await shell(['fish', '--no-config', '-c', script])
      expect(code).toBe(0)
      return out.trimEnd().split('\n')
    }
    expect(await complete('fnd dep')).toEqual([
      'deploy\tdeploy a function, a web service, a static site, an image, a project or Compose files',
    ])
    expect((await complete('fnd call shop/'))[0]).toStartWith('shop/pay')
    expect(await complete('fnd deploy sou')).toEqual(['source.ts'])
  })
})
