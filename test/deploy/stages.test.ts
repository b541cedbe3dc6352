/** An app remembers its stage, so that staging does not replace production by mistake. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { runOnTerminal } from './terminal.ts'
import { respondsWith, Workspace } from './workspace.ts'

setDefaultTimeout(120_000)

const fnd = sharedFnd()

const project = (name: string) => ({
  'f.ts': respondsWith('f', 'PAY'),
  'app.yaml': `name: ${name}
config: {PAY: live}
functions: {f: {code: f.ts}}
stages:
  staging: {config: {PAY: sandbox}}
  production: {name: ${name}}`,
})

/** Leaves the app as an earlier release would have. */
const forget = (app: string) => `apps update ${app} --annotation fnd-deploy/stage=`

test('another stage is refused, also with --yes, unless the user insists', async () => {
  using work = new Workspace(fnd, project('shop'))
  await work.ok('deploy --app shop')
  expect(await work.fails('deploy --app shop --stage staging --yes')).toBe(
    '2 error: shop was deployed without a stage, and this deploy with the stage staging replaces ' +
      'its code and settings\nhint: leave out --app to deploy to shop-staging; to update shop as ' +
      'before, leave out --stage; to replace it all the same, pass --force\n',
  )
  expect(await work.run('diff --app shop --stage staging')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('warning: shop was deployed without a stage'),
  })
  await work.ok('deploy --stage staging')
  expect(await work.fails('deploy --app shop-staging')).toContain('pass --stage staging;')
  expect([await work.get('/t/shop/f'), await work.get('/t/shop-staging/f')]).toEqual([
    'f live',
    'f sandbox',
  ])

  await work.ok('deploy --app shop --stage staging --force')
  expect(await work.get('/t/shop/f')).toBe('f sandbox')
  expect(await work.run('deploy --app shop --stage staging --prune')).toMatchObject({ code: 0 })
  expect((await work.run('deploy')).stderr).toContain('shop was deployed with the stage staging')
  expect(await work.get('/t/shop/f')).toBe('f live')
})

test('scripts that mean what they deploy keep working', async () => {
  using work = new Workspace(fnd, project('blog'))
  await work.ok('apps create review')
  for (const line of ['deploy', ...Array(2).fill('deploy --app review --stage staging')])
    expect((await work.run(line)).stderr, line).not.toContain('stage')
  await work.ok('deploy --stage production')
  await work.ok('export out --app review')
  expect(await Bun.file(`${work.dir}/out/review/app.yaml`).text()).not.toContain('fnd-deploy')
  await work.ok('deploy out/review')
})

test('the first record is no change of an app that an earlier release deployed', async () => {
  using work = new Workspace(fnd, project('old'))
  await work.ok('deploy')
  await work.ok(forget('old'))
  await work.ok('diff --exit-code')
  expect((await work.json('deploy')).changes).toEqual([])
  expect(await work.fails('deploy --app old --stage staging')).toStartWith('2 ')
})

test('a stage replaces such an app only with --force', async () => {
  using work = new Workspace(fnd, project('wiki'))
  await work.ok('deploy')
  await work.ok(forget('wiki'))
  const line = 'deploy --app wiki --stage staging'
  expect(await work.fails(line)).toStartWith('2 error: wiki may have been deployed without a stage')
  expect(await work.get('/t/wiki/f')).toBe('f live')
  await work.ok(`${line} --force`)
  expect(await runOnTerminal(fnd, work, 'deploy', 'no')).toMatchObject({ code: 2, questions: 1 })
  expect(await work.get('/t/wiki/f')).toBe('f sandbox')
})

test("production's token is not told to put staging into its own app", async () => {
  using work = new Workspace(fnd, project('ci'))
  const { token } = await work.json('tokens create ci --role deploy --app ci')
  expect(await work.fails(`deploy --stage staging --token ${token}`)).toEndWith(
    'hint: use a token for that app; an admin can create one with: ' +
      'fnd tokens create <name> --role deploy --app <app>\n',
  )
})
