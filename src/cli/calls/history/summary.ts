/** A function's recent history, for `fnd fns show`. */
import type { WireFigures } from '../../../wire/history.ts'
import type { FndClient } from '../../client.ts'
import { lastErrorFields, summaryFields } from './text.ts'

export interface Summary {
  readonly last_hour: WireFigures
  readonly last_day: WireFigures
  readonly until: string
}

/** Undefined if the token may not read the history. */
export async function fetchSummary(client: FndClient, fnId: string): Promise<Summary | undefined> {
  const read = async (since: string, step?: string) => {
    const response = await client.open('GET /fnd/v1/history', {
      query: { fn_id: fnId, since, step },
    })
    if (response.status === 403) return undefined
    if (!response.ok) throw await client.failure(response)
    return await response.json()
  }
  const [hour, day] = await Promise.all([read('1h'), read('24h', '1h')])
  return hour && day && { last_hour: hour.total, last_day: day.total, until: day.until }
}

export function historyFields(summary: Summary | undefined): [string, string][] {
  if (summary === undefined) return []
  return [
    ...summaryFields('last hour', summary.last_hour),
    ...summaryFields('last day', summary.last_day),
    ...lastErrorFields(summary.last_day, Date.parse(summary.until)),
  ]
}
