import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { originText } from '../../../model/logs/log-origin.ts'
import type { WireLogLine } from '../../../wire/logs.ts'
import { commands, type LogFilter } from '../../lib/commands.ts'
import { count, counted, localTime } from '../../lib/format.ts'
import { fileLine, linesMax, readLines, sourceOf } from '../../lib/log-lines.ts'
import type { Params } from '../../lib/route.ts'
import { api, missingNodesOf, send } from '../../state/api.ts'
import { useAppNamed, useCluster, useFnNamed } from '../../state/cluster.ts'
import { hrefWith, route, setFilter } from '../../state/location.ts'
import { isSelecting } from '../../state/page.ts'
import type { Query } from '../../state/query.ts'
import { Button, Copy, FnLink } from '../../ui/basics.tsx'
import { ask } from '../../ui/dialog.tsx'
import { Filter, Options } from '../../ui/fields.tsx'
import { Empty, Loaded, View } from '../../ui/layout.tsx'
import { LogText } from '../../ui/message.tsx'
import { Lines } from './lines.tsx'
import { useLogStream } from './stream.ts'

const linesDefault = 1000
const fileBytesMax = 256 * 2 ** 20

/** The API's parameters for a filter. As on the command line, its narrowest name applies. */
function useSearch(filter: LogFilter): Query<Params> {
  const { app, fn, call, since, until, search, stream, process, version } = filter
  const foundFn = useFnNamed(call ? undefined : fn)
  const foundApp = useAppNamed(call || fn ? undefined : app)
  const rest = { since, until, grep: search, ignore_case: search && 1, stream, process, version }
  if (call) return { data: { call_id: call, ...rest } }
  if (fn) return { ...foundFn, data: foundFn.data && { fn_id: foundFn.data.fn_id, ...rest } }
  if (!app) return { data: rest }
  return { ...foundApp, data: foundApp.data && { app_id: foundApp.data.id, ...rest } }
}

async function download(params: Params, signal: AbortSignal): Promise<string> {
  const response = await send(
    api('GET /fnd/v1/logs', { query: { ...params, lines: 'all' } }),
    signal,
  )
  const parts: Blob[] = []
  let [size, total] = [0, 0]
  for await (const lines of readLines(response.body ?? new Blob().stream())) {
    const part = new Blob([lines.map(fileLine).join('')])
    parts.push(part)
    total += lines.length
    size += part.size
    if (size > fileBytesMax) break
  }
  const link = document.createElement('a')
  link.href = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }))
  link.download = 'fnd.log'
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
  const missing = missingNodesOf(response).map(id => `; node ${id} did not respond`)
  const cut = size > fileBytesMax ? '; the rest is beyond 256 MiB' : ''
  return `Downloaded ${counted(total, 'line')}${cut}${missing.join('')}`
}

/** Returns a function that moves the focus from the search to its lines, once they are loaded. */
function useMoveToLines(isReady: boolean): () => void {
  const [from, setFrom] = useState<{ field: HTMLInputElement; text: string } | undefined>(undefined)
  useLayoutEffect(() => {
    if (from === undefined || !isReady) return
    const isUnchanged = document.activeElement === from.field && from.field.value === from.text
    if (isUnchanged) document.querySelector<HTMLElement>('.log-lines')?.focus()
    setFrom(undefined)
  }, [from, isReady])
  return () => {
    const field = document.activeElement
    if (field instanceof HTMLInputElement) setFrom({ field, text: field.value })
  }
}

export function Logs() {
  const { params } = route.value
  const { data: search, error } = useSearch(params)
  const isLive = !params.paused && !params.until
  const wantsAll = Boolean(params.all || params.since || params.call)
  const stream = useLogStream(
    search && { ...search, lines: wantsAll ? linesMax : linesDefault },
    isLive,
  )
  const askToDownload = () =>
    ask({
      title: 'Download the log',
      verb: 'Download',
      text: 'The file has all stored lines that match the filters, from all nodes, up to 256 MiB.',
      command: commands.downloadLogs(params),
      worksWithoutQuorum: true,
      run: attempt => download(search ?? {}, attempt.signal),
    })
  const actions = (
    <>
      <Button
        icon={isLive ? 'pause' : 'play'}
        onClick={() => setFilter({ paused: isLive ? 1 : '', until: '' })}
      >
        {isLive ? 'Pause' : 'Follow'}
      </Button>
      <Button icon="download" onClick={askToDownload} disabled={!search}>
        Download
      </Button>
    </>
  )
  const { lines, dropped } = stream.buffer
  const selected = params.line ? lines.findLastIndex(line => line.cursor === params.line) : -1
  const isReady = stream.isLoaded || lines.length > 0
  const moveToLines = useMoveToLines(isReady)
  const onSelect = (line?: WireLogLine) => setFilter({ line: line?.cursor })
  return (
    <View title="Logs" command={commands.logs(params, isLive)} actions={actions}>
      <section class="card logs" aria-label="Logs">
        <Filters onSearched={moveToLines} />
        <Loaded
          query={{
            data: isReady ? stream.buffer : undefined,
            error: isReady ? undefined : (error ?? stream.error),
          }}
        >
          {buffer =>
            lines.length === 0 ? (
              <Empty icon="logs" title="No lines match">
                {isLive && 'New lines appear here as apps print them.'}
              </Empty>
            ) : (
              <Lines {...{ buffer, selected, onSelect }} search={params.search} />
            )
          }
        </Loaded>
        {lines[selected] && <Details line={lines[selected]} />}
        <footer>
          <Connection hasFailed={stream.error !== undefined} isLive={isLive} />
          <span class="muted grow">{counted(lines.length, 'line')}</span>
          {stream.isCut && !wantsAll ? (
            <a href={hrefWith({ all: 1 })}>Load up to {count(linesMax)}</a>
          ) : (
            (stream.isCut || dropped > 0) && <span class="muted">Download for older lines</span>
          )}
        </footer>
      </section>
    </View>
  )
}

function Connection({ hasFailed, isLive }: { hasFailed: boolean; isLive: boolean }) {
  // A stream from a server that hangs stays open, but the requests for its status fail.
  if (useCluster().status.error || hasFailed) return <span class="state bad">Disconnected</span>
  if (!isLive) return <span class="state neutral">Paused</span>
  if (isSelecting.value) return <span class="state warn">Waiting</span>
  return <span class="state good">Live</span>
}

const periods = {
  '': 'Latest lines',
  '15m': 'Last 15 minutes',
  '1h': 'Last hour',
  '24h': 'Last 24 hours',
  '7d': 'Last 7 days',
  custom: 'Between…',
}

function Filters({ onSearched }: { onSearched: () => void }) {
  const { since = '', until, stream, app, fn, call } = route.value.params
  // Only the narrowest name applies, so the fields of the others must be empty.
  useLayoutEffect(() => {
    if (call ? app || fn : app && fn)
      setFilter({ app: '', fn: call ? '' : fn, line: route.value.params.line })
  }, [app, fn, call])
  const isCustom = until !== undefined || !Object.hasOwn(periods, since)
  const choose = (period: string) => {
    const hourAgo = new Date(Date.now() - 3_600_000).toISOString().replace(/\.\d+/, '')
    setFilter({ since: period === 'custom' ? hourAgo : period, until: '' })
  }
  return (
    <header>
      <Filter param="search" label="Search text" isSearch onDone={onSearched} />
      <Filter param="app" label="App" suggests="app" replaces={['fn', 'call']} />
      <Filter param="fn" label="Service or function" suggests="function" replaces={['call']} />
      <Filter param="process" label="Process" />
      <Filter param="version" label="Version" />
      <Filter param="call" label="Call id" />
      <select
        aria-label="Time"
        value={isCustom ? 'custom' : since}
        onChange={event => choose(event.currentTarget.value)}
      >
        <Options of={periods} />
      </select>
      {isCustom && <TimeFilter param="since" label="From" />}
      {isCustom && <TimeFilter param="until" label="Until" />}
      <label class="check">
        <input
          type="checkbox"
          checked={stream === 'stderr'}
          onChange={event => setFilter({ stream: event.currentTarget.checked ? 'stderr' : '' })}
        />
        stderr
      </label>
    </header>
  )
}

function TimeFilter({ param, label }: { param: string; label: string }) {
  const ms = Date.parse(route.value.params[param] ?? '')
  const field = useRef<HTMLInputElement>(null)
  // Setting the value at each render would erase a time that is half typed.
  useLayoutEffect(() => {
    const text = Number.isNaN(ms) ? '' : localTime(ms).slice(0, 16).replace(' ', 'T')
    if (field.current && field.current.value !== text) field.current.value = text
  }, [ms])
  return (
    <input
      ref={field}
      type="datetime-local"
      aria-label={label}
      onChange={event => setFilter({ [param]: new Date(event.currentTarget.value).toJSON() ?? '' })}
    />
  )
}

function Details({ line }: { line: WireLogLine }) {
  const { nodeName } = useCluster()
  return (
    <section class="log-details" aria-label="Selected line">
      <div class="row">
        {line.fn && <FnLink name={sourceOf(line)} />}
        <span class="muted">
          {[originText(line), localTime(line.time), nodeName(line.node), line.stream]
            .filter(Boolean)
            .join(' · ')}
        </span>
        <span class="grow">
          {line.call_id && (
            <a href={hrefWith({ call: line.call_id, search: '', stream: '', line: '' })}>
              All lines of this call
            </a>
          )}
        </span>
        <Copy text={line.text} what="line" />
        <Button kind="quiet" icon="close" label="Close the line" onClick={() => setFilter({})} />
      </div>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must scroll it. */}
      <pre tabIndex={0}>
        <LogText text={line.text} />
      </pre>
    </section>
  )
}
