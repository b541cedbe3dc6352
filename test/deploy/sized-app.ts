/**
 * A web service whose processes hold as much memory as they are told to. It runs on the embedded
 * runtime, whose own size does not depend on the host.
 */

/** `grow=N` takes N MiB more, in steps that are `pause` ms apart. `hang` gets no response. */
const source = `
const id = 'instance ' + Math.random()
const held = globalThis.held = [Buffer.alloc(process.argv[2] * 2 ** 20, 1)]
async function respond(request, response) {
  const query = new URL(request.url, 'http://localhost').searchParams
  for (let mb = 0; mb < Number(query.get('grow')); mb += 4) {
    held.push(Buffer.alloc(4 * 2 ** 20, 1))
    if (query.has('pause')) await new Promise(done => setTimeout(done, query.get('pause')))
  }
  if (!query.has('hang')) response.end(id)
}
if (process.env.FND_PROCESS) setInterval(() => {}, 1000)
else require('http').createServer(respond).listen(process.env.PORT)
`

/** The files of a directory, with the MiB that each process type holds from its start. */
export function sizedApp(
  dir: string,
  sizes: Readonly<Record<string, number>>,
  ...moreLines: string[]
): Record<string, string> {
  const lines = Object.entries(sizes).map(([type, mb]) => `${type}: bun hold.js ${mb}`)
  return { [`${dir}/hold.js`]: source, [`${dir}/Procfile`]: [...lines, ...moreLines].join('\n') }
}
