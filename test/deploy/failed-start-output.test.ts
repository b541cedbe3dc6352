/** The output of a start that fails before anything is stored. */
import { expect, test } from 'bun:test'
import { until } from '../until.ts'
import { openWorkspace } from './in-process-workspace.ts'

const { work } = await openWorkspace({
  'shop/Procfile': 'web: sh start.sh',
  'shop/start.sh': `echo the cause
for n in $(seq $FRAMES); do echo "frame $n of a backtrace that goes on and on"; done
echo the end
exit 1`,
})

async function deploy(name: string, frames: number): Promise<{ shown: string; logged: string }> {
  const shown = await work.fails(`deploy shop --name ${name} --config FRAMES=${frames}`)
  let logged = ''
  await until(async () => {
    logged = await work.ok('logs -n all')
    return logged.includes(`/${name} stdout the end`)
  })
  return { shown, logged }
}

test('the deploy shows its beginning and its end, and the log has all of it', async () => {
  const { shown, logged } = await deploy('long', 500)
  expect(shown).toMatch(/the cause.*on\n +\[\d+ bytes are left out.*\]\n +frame.*the end/s)
  expect(shown).not.toContain('frame 250 ')
  expect(logged.match(/\/long stdout frame/g)).toHaveLength(500)
}, 60_000)

test('of a flood, the log keeps both ends and says so', async () => {
  const { logged } = await deploy('flood', 25_000)
  expect(logged).toMatch(/flood stdout the cause.*a part of this long output is discarded/s)
}, 60_000)
