/** The tabs of an app or a function. The first is its activity, whose charts have a range. */
import { route } from '../state/location.ts'
import { Choice } from '../ui/layout.tsx'
import { RangeChoice } from './charts.tsx'

type Tabs = Readonly<Record<string, string>>

export function currentTab(tabs: Tabs): string {
  return Object.keys(tabs).find(one => one === route.value.params.tab) ?? 'activity'
}

interface TabBarProps {
  label: string
  tabs: Tabs
  hasCharts?: boolean
}

export function TabBar({ label, tabs, hasCharts = true }: TabBarProps) {
  const tab = currentTab(tabs)
  return (
    <div class="tab-bar">
      <Choice kind="tabs" label={label} param="tab" value={tab} options={tabs} />
      {tab === 'activity' && hasCharts && <RangeChoice />}
    </div>
  )
}
