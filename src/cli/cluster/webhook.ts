import { CliError } from '../../base/cli-error.ts'
import type { WireWebhook } from '../../wire/operations/webhook.ts'
import { readTextFile } from '../env-file.ts'
import type { CliCommand, Session } from '../session.ts'

export function addWebhook(program: CliCommand): void {
  const webhook = program
    .command('webhook')
    .description('send lasting warnings to Slack, Mattermost, Discord or a URL')
    .example('fnd webhook set https://chat.example/hooks/abc', 'one for the whole cluster')
    .example('fnd webhook test', 'send a message now')
  webhook
    .command('show', { isDefault: true })
    .description('show whether a webhook is set, and what it was told')
    .example('fnd webhook show', 'the URL is never shown')
    // The usual error for an extra argument would quote it, and it is probably the URL.
    .allowExcessArguments()
    .hook('preAction', ({ args }) => {
      if (args.length === 0) return
      throw new CliError('usage', 'unknown command for fnd webhook', {
        hint: 'its commands: show, set <url>, test, remove',
      })
    })
    .run(show)
  webhook
    .command('set')
    .description('set or replace the URL; it cannot be read back')
    .argument('<url>', 'HTTP or HTTPS URL, or - to read it from standard input')
    .example('fnd webhook set - < url.txt', 'keep the URL out of the shell history')
    .run(set)
  webhook
    .command('test')
    .description('send a test message')
    .example('fnd webhook test', 'exits with 1 unless the receiver accepts it')
    .run(sendTest)
  webhook
    .command('remove')
    .aliases(['rm', 'delete'])
    .description('remove the webhook')
    .example('fnd webhook remove', 'send no more messages')
    .run(remove)
}

async function show(session: Session): Promise<void> {
  const webhook = await session.client.request('GET /fnd/v1/webhook')
  await session.print(webhook, () => describe(webhook))
}

function describe(webhook: WireWebhook): string {
  if (!webhook.is_set) return 'no webhook is set; set one with: fnd webhook set <url>'
  const lines = [
    `set at        ${webhook.set_at}`,
    `last message  ${webhook.delivered_at ?? 'none'}`,
  ]
  if (webhook.is_paused) lines.push('paused        until you run: fnd calls resume')
  if (webhook.failure !== null) lines.push(`failing       ${webhook.failure}; fnd keeps trying`)
  for (const { code, message } of webhook.reported) lines.push(`reported      ${code}: ${message}`)
  return lines.join('\n')
}

async function set(session: Session, given: string): Promise<void> {
  const url = given === '-' ? readTextFile('-').trim() : given
  const webhook = await session.client.request('PUT /fnd/v1/webhook', { body: { url } })
  await session.print(webhook, () => 'set the webhook; try it with: fnd webhook test')
}

async function sendTest(session: Session): Promise<void> {
  const result = await session.client.request('POST /fnd/v1/webhook/test')
  if (!result.delivered) {
    throw new CliError('failed', `the test message was not delivered: ${result.failure}`, {
      hint: 'check that the server can reach the receiver, or correct the URL with: fnd webhook set',
    })
  }
  await session.print(result, () => 'the receiver accepted the test message')
}

async function remove(session: Session): Promise<void> {
  await session.client.request('DELETE /fnd/v1/webhook')
  await session.print({ deleted: 'webhook' }, () => 'no webhook is set any more')
}
