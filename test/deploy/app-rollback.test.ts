/** The rollback of an app whose service comes from a directory, and has a release command. */
import { expect, test } from 'bun:test'
import { Fnd } from '../e2e/fnd.ts'
import { Workspace } from './workspace.ts'

function release(word: string, migration = `echo ${word} > data/schema`): Record<string, string> {
  return {
    Procfile: `web: node server.js\nrelease: ${migration}\n`,
    'server.js': `
      if (require('fs').readFileSync('data/schema', 'utf8').trim() > '${word}') process.exit(1)
      require('http').createServer((_, res) => res.end('${word}')).listen(process.env.PORT)`,
  }
}

test('code that needs its former data starts after the printed restore', async () => {
  await using fnd = await Fnd.start()
  using user = new Workspace(fnd)
  const deploy = 'deploy . --app shop --name web --volume data'
  for (const word of ['a', 'b']) {
    user.write(release(word))
    await user.ok(deploy)
  }
  user.write(release('c', 'echo x >> data/damage; false'))
  const restoreIn = (output: string) => /damaged data: fnd (.*)/.exec(output)?.[1] ?? 'nothing'
  const [first, second] = [restoreIn(await user.fails(deploy)), restoreIn(await user.fails(deploy))]
  const { stdout, stderr } = await user.run('rollback shop')
  expect(stdout).toBe('shop was not changed\n')
  expect(stderr.match(/(?<=fnd )volumes restore .*/g)).toEqual([second, first])
  await user.ok(`${first} --yes`)
  expect(await user.ok('exec shop/web -- ls data')).toBe('schema\n')
  expect(await user.get('/t/shop/web/')).toBe('b')

  const output = await user.fails('rollback shop')
  await user.ok(`${/before release 2: fnd (.*)/.exec(output)?.[1]} --yes`)
  expect(await user.get('/t/shop/web/')).toBe('a')
}, 180_000)
