import { text } from 'node:stream/consumers'
import { createTransport } from 'nodemailer'
import { SMTPServer } from 'smtp-server'
import { digest, failure, sample } from './support/observe.js'
import { host, listen } from './support/servers.js'

async function deliver(serverOptions, options, content = 'Grüße') {
  let received
  const onData = async (stream, { secure }, callback) => {
    const body = (await text(stream)).split('\r\n\r\n')[1]
    received = { secure, body: digest(body) }
    callback(stream.sizeExceeded ? Object.assign(new Error('large'), { responseCode: 552 }) : null)
  }
  const fixed = { authOptional: true, disableReverseLookup: true, onData }
  const smtp = new SMTPServer({ ...fixed, ...serverOptions }).on('error', () => {})
  const transport = createTransport({ host, port: await listen(smtp.server), ...options })
  await transport.sendMail({ from: 'a@a.test', to: 'b@b.test', text: content })
  return received
}

export default sample({
  startTls: ({ tls }) => deliver(tls.server, { tls: { ca: tls.ca } }, 'ä\n.\n'.repeat(20_000)),
  implicitTls: ({ tls }) =>
    deliver({ ...tls.server, secure: true }, { secure: true, tls: { ca: tls.ca } }),
  unknownCa: ({ tls }) => failure(deliver(tls.server, {})),
  wrongName: ({ tls }) => failure(deliver(tls.otherName, { tls: { ca: tls.ca } })),
  requireTls: () => failure(deliver({ disabledCommands: ['STARTTLS'] }, { requireTLS: true })),
  sizeLimit: () => failure(deliver({ size: 1000 }, { ignoreTLS: true }, 'x'.repeat(5000))),
  greetingTimeout: () => failure(deliver({ onConnect() {} }, { greetingTimeout: 50 })),
})
