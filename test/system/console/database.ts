/** A stand-in for a database server, which logs to stderr as PostgreSQL does. */
export const databaseFiles = {
  'db/Procfile': 'web: node db.js',
  'db/db.js': `const buffers = Buffer.alloc(48 * 2 ** 20, 1)
    require('fs').writeFileSync('data/rows', 'rows')
    require('net').createServer(client => {
      client.on('error', () => {}).on('data', () => process.exit(3))
      client.write('ready ' + buffers.length)
      console.error('LOG:  connection authorized: user=shop database=shop')
    }).listen(5432)
    if (process.env.PAGE) Bun.serve({ fetch: () => new Response('admin page') })
    console.error('LOG:  database system is ready to accept connections')`,
}

/** A web service with a worker. */
export const siteFiles = {
  'site/Procfile': 'web: node site.js\nmailer: echo waiting for mail; exec sleep 100000',
  'site/site.js': `require('http').createServer(({ url }, response) => {
      if (url === '/save') require('fs').writeFileSync('pages.db', 'a page')
      response.writeHead(url === '/cart' && process.env.BROKEN ? 500 : 200).end()
    }).listen(process.env.PORT, () => console.log('listening'))`,
}
