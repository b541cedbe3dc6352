import { CliError } from '../../base/cli-error.ts'
import { nothingBeforeText } from '../../model/deploys/record-text.ts'
import type { WireDeployRecord } from '../../wire/versions.ts'
import type { Session } from '../session.ts'

/**
 * Whether the app had nothing to run before this deploy. Its number does not tell, because the
 * numbers begin again after a restore, and releases before 0.8.0 kept no records.
 */
export async function isFirstDeploy(
  { client }: Session,
  appId: string,
  { number }: WireDeployRecord,
): Promise<boolean> {
  if (number > 1) return false
  const input = { app_id: appId, body: { deploy: number, dry_run: true } }
  try {
    await client.read(await client.open('POST /fnd/v1/apps/:app_id/rollback', input))
    return false
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    return error.message.includes(nothingBeforeText)
  }
}
