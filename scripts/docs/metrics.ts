import { type MetricRow, metricSections } from '../../src/metrics/table.ts'
import { code, codes, type Regions, sentences, tables } from './markdown.ts'

export function renderMetrics(): Regions {
  return tables<MetricRow>(metricSections, (name, { type, labels, help, note }) => ({
    metric: code(name),
    type,
    labels: codes(labels),
    meaning: sentences(help, note),
  }))
}
