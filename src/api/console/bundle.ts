/** Bundles the browser code of src/console. `build.ts` embeds the result. */
import { join } from 'node:path'

/** The page is `index.html`. The names of the other files contain a hash of their content. */
export async function bundleConsole(): Promise<Map<string, Uint8Array>> {
  const source = join(import.meta.dir, '../../console')
  const { outputs } = await Bun.build({
    entrypoints: [join(source, 'main.tsx'), join(source, 'styles/main.css')],
    target: 'browser',
    minify: true,
    jsx: { runtime: 'automatic', importSource: 'preact', development: false },
    define: { 'process.env.NODE_ENV': '"production"' },
  })
  const files = new Map<string, Uint8Array>()
  const add = async (extension: string, content: Blob | undefined) => {
    if (content === undefined) throw new Error(`the console's bundle has no ${extension} file`)
    const bytes = new Uint8Array(await content.arrayBuffer())
    const name = `console-${Bun.SHA256.hash(bytes, 'hex').slice(0, 16)}${extension}`
    files.set(name, Bun.gzipSync(bytes, { level: 9 }))
    return name
  }
  const built = (extension: string) => outputs.find(({ path }) => path.endsWith(extension))
  const page = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>fnd console</title>
<link rel="icon" href="${await add('.svg', Bun.file(join(source, 'icon.svg')))}">
<link rel="stylesheet" href="${await add('.css', built('.css'))}">
<script type="module" src="${await add('.js', built('.js'))}"></script>
</head>
<body>
<noscript>The console needs JavaScript.</noscript>
<div id="root"></div>
</body>
</html>
`
  return files.set('index.html', Bun.gzipSync(page, { level: 9 }))
}
