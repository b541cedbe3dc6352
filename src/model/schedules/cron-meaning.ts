/** Puts a cron expression into words. */
import { fieldsOf, standardCron, type Times } from './cron.ts'

export async function meaningOf(times: Times): Promise<string> {
  const { default: cronstrue } = await import('cronstrue')
  // The library lacks some of the parser's spellings, and would take `?` as a sign of AWS's fields.
  const cron = fieldsOf(standardCron(times).toLowerCase())
    .join(' ')
    .replaceAll('?', '*')
    .replaceAll('#l', 'l')
  try {
    const options = { use24HourTimeFormat: true, logicalAndDayFields: cron.includes('+') }
    const words = cronstrue.toString(cron.replace('+', ''), options)
    return words.replace(/^At [\d:]+$/, '$&, every day').replace(/^\w/, one => one.toLowerCase())
  } catch {
    return `at "${cron}"`
  }
}
