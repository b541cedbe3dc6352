/** A week in which one app's volume cannot be saved, while another app changes every day. */
import { namePoint } from '../../../src/offsite/bucket/names.ts'
import { until } from '../../until.ts'
import { type Site, withLogin } from './site.ts'

const dayMs = 86_400_000

/** Dates all points back, which changes their names and so their encryption. */
async function agePoints(site: Site, ms: number): Promise<void> {
  const { repository } = site
  for (const { name, number, createdMs, isComplete } of await repository.listPoints()) {
    const point = await repository.readPoint(name)
    if (typeof point === 'string') throw new Error(`${name} is ${point}`)
    await repository.writeJson(namePoint(number, createdMs - ms, isComplete).name, point)
    await repository.bucket.delete(name)
  }
}

/** The schedule makes it, because manual points are kept anyway. */
async function makeScheduledPoint(site: Site): Promise<void> {
  const before = (await site.repository.listPoints()).at(-1)?.number ?? 0
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  const isMade = async () => {
    const { progress, points } = await site.node.api('GET', '/fnd/v1/offsite')
    return progress === null && Number(/\d+/.exec(points[0]?.name)) > before
  }
  await until(isMade, 'the schedule makes a point', 60_000)
  await site.ok('offsite disable')
}

/** Resolves with the shop's summary at the end of each day. The last day ends now. */
export async function liveThroughWeek(site: Site): Promise<string[]> {
  await site.deployTool()
  await site.change('complete')
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  await site.save()
  await site.ok('offsite disable')
  await site.tellTool('break')
  const summaries: string[] = []
  for (let day = 0; day < 7; day++) {
    for (const half of ['morning', 'evening']) {
      await agePoints(site, dayMs / 2)
      summaries[day] = await site.change(`${half}${day}`)
      await makeScheduledPoint(site)
    }
  }
  return summaries
}
