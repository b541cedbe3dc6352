/** The page of `/1/lb/dash`. It loads nothing but the stats and the nodes of its own server. */

const script = `
const byId = id => document.getElementById(id)
const colour = index => 'hsl(' + ((210 + index * 137) % 360) + ' 65% 45%)'

async function load(name) {
  const response = await fetch(new URL(name, location.origin + location.pathname))
  if (!response.ok) throw new Error('HTTP ' + response.status)
  const nowMs = Date.parse(response.headers.get('date')) || Date.now()
  return { ...(await response.json()), nowMs }
}

function item(text, color) {
  const element = document.createElement('li')
  element.textContent = text
  element.style.color = color
  return element
}

function draw(field, series, nowMs) {
  const peak = series.flat().reduce((most, sample) => Math.max(most, sample[field]), 0)
  byId(field + '-peak').textContent = 'peak ' + Number(peak.toPrecision(3))
  byId(field).replaceChildren(...series.map((samples, index) => {
    const values = Array(60).fill(0)
    for (const sample of samples) {
      const age = Math.max(0, Math.round((nowMs - Date.parse(sample.timestamp)) / 1000))
      if (age < 60) values[59 - age] = sample[field]
    }
    const line = document.createElementNS(byId(field).namespaceURI, 'polyline')
    const points = values.map((value, x) => [x * 10, 118 - (114 * value) / (peak || 1)])
    line.setAttribute('points', points.join(' '))
    line.setAttribute('stroke', colour(index))
    return line
  }))
}

async function refresh() {
  try {
    const [{ stats, nowMs }, { nodes }] = await Promise.all([load('stats'), load('nodes')])
    const groups = Object.groupBy(stats ?? [], sample => sample.node + ' ' + sample.func)
    const names = Object.keys(groups).sort()
    for (const field of ['tp', 'wait']) draw(field, names.map(name => groups[name]), nowMs)
    byId('legend').replaceChildren(...names.map((name, index) => item(name, colour(index))))
    byId('nodes').replaceChildren(...Object.entries(nodes).map(([name, state]) =>
      item(name + ' ' + state, state === 'online' ? 'seagreen' : 'crimson')))
    byId('state').textContent = stats ? 'The last minute.' : 'No calls in the last minute.'
  } catch (error) {
    byId('state').textContent = 'Request failed (' + error.message + '); retrying.'
  }
  setTimeout(refresh, 1000)
}
refresh()
`

const page = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>fnd load balancer</title>
<style>
  :root { color-scheme: light dark; font: 15px system-ui, sans-serif }
  body { max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
  small { font-weight: normal; opacity: .7 }
  svg { fill: none; border: 1px solid #8886 }
</style>
<h1>fnd load balancer</h1>
<ul id="nodes"></ul>
<p id="state"></p>
<h2>throughput (/s) <small id="tp-peak"></small></h2>
<svg id="tp" viewBox="0 0 590 120" role="img" aria-label="throughput"></svg>
<h2>wait time (seconds) <small id="wait-peak"></small></h2>
<svg id="wait" viewBox="0 0 590 120" role="img" aria-label="wait time"></svg>
<ul id="legend"></ul>
<script>${script}</script>
</html>
`

export function dashResponse(): Response {
  const headers = {
    'content-type': 'text/html; charset=utf-8',
    'content-security-policy': "default-src 'unsafe-inline'; connect-src 'self'",
  }
  return new Response(page, { headers })
}
