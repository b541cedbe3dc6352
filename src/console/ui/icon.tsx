const circle = 'M12 3a9 9 0 1 0 0 18a9 9 0 1 0 0-18'

const paths = {
  overview: 'M3 12h4l3-8l4 16l3-8h4',
  apps: 'M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z',
  functions: 'M4 20c4 0 5.5-1 6.2-4.5l1.6-7C12.5 5 14 4 19 4M7 11h10',
  logs: 'M4 6h16M4 12h11M4 18h14',
  queue: 'M12 3l9 5l-9 5l-9-5zM3 12.5l9 5l9-5M3 16.5l9 5l9-5',
  schedules: `${circle}M12 7v5l3 2`,
  cluster: 'M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01',
  access: 'M12 3l8 3v6c0 4.5-3.5 7.5-8 9c-4.5-1.5-8-4.5-8-9V6zM9 12l2 2l4-4',
  search: 'M11 4a7 7 0 1 0 0 14a7 7 0 1 0 0-14M20 20l-4-4',
  copy: 'M9 9h11v11H9zM5 15H4V4h11v1',
  check: 'M5 12.5l4.5 4.5L19 7',
  ok: `${circle}M8.5 12.5l2.5 2.5l4.5-5.5`,
  warning: 'M12 4l9.5 16h-19zM12 10v4M12 17h.01',
  close: 'M6 6l12 12M18 6L6 18',
  light:
    'M12 8a4 4 0 1 0 0 8a4 4 0 1 0 0-8M12 2v2M12 20v2M2 12h2M20 12h2M5 5l1.5 1.5' +
    'M17.5 17.5L19 19M5 19l1.5-1.5M17.5 6.5L19 5',
  dark: 'M20 14.5A8.5 8.5 0 1 1 9.5 4a7 7 0 0 0 10.5 10.5',
  leave: 'M10 4H5v16h5M15 8l4 4l-4 4M19 12H10',
  play: 'M7 5l12 7l-12 7z',
  pause: 'M8 5v14M16 5v14',
  download: 'M12 4v11M7 11l5 5l5-5M5 20h14',
  down: 'M12 5v14M6 13l6 6l6-6',
  redo: 'M20 5v5h-5M19.5 10A8 8 0 1 0 19 16',
  plus: 'M12 5v14M5 12h14',
}

export type IconName = keyof typeof paths

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={paths[name]} />
    </svg>
  )
}

export function Logo() {
  return (
    <span class="logo">
      <Icon name="functions" />
    </span>
  )
}
