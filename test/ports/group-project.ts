/** A replica group of processes, in which a test decides who passes the primary check. */

/**
 * A member greets with its name, and takes a number as the status of its check. At a stop, it
 * waits a moment and then takes leave of its clients.
 */
const server = `let status = process.env.ME === 'a' ? 200 : 503
  const clients = new Set()
  require('http').createServer((request, response) =>
    response.writeHead(request.url === '/primary' ? status : 404).end()).listen(8008)
  require('net').createServer(client => {
    clients.add(client)
    client.on('error', () => {}).on('data', text => status = Number(text)).write(process.env.ME)
  }).listen(5432)
  process.on('SIGTERM', () => setTimeout(() => {
    for (const client of clients) client.end('bye')
    setTimeout(process.exit, 200)
  }, 300))`

const memberOf = (name: string): string => `
  ${name}: { code: db, tcp: [5432], volumes: [data], config: { ME: ${name} },
    replica_group: db, primary_check: ':8008/primary' }`

export const groupProject = {
  'db/Procfile': 'web: node db.js',
  'db/db.js': server,
  'app.yaml': `name: shop\nisolated: true\nservices:${['a', 'b', 'c'].map(memberOf).join('')}\n`,
}
