/** Decisions in an operator's words. Pure. */
import type { Standing, Why } from './place.ts'

export const reasons: Readonly<Record<Why, string>> = {
  'warm-here': 'it is warm on the node that was asked',
  warm: 'it is warm there',
  paused: 'a paused instance is there, and is resumed soonest',
  starting: 'an instance starts there already',
  home: 'it is warm nowhere, and that node is its home',
  'next-home': 'it is warm nowhere, and nodes before that one in its order have no room',
  often: 'so many calls are sent on that an instance starts on the asked node',
  spread: 'it is warm there; cores are full, so an instance starts on another node too',
  soonest: 'no place is free now; one is free there soonest',
  'make-room': 'no node has room; there an instance has been idle for longest',
}

export const standings: Readonly<Record<Standing, string>> = {
  warm: 'warm',
  crowded: 'warm, cores busy',
  paused: 'paused',
  starting: 'starting',
  room: 'cold, has room',
  full: 'cores or memory full',
  lost: 'cannot be reached',
  silent: 'tells nothing',
  draining: 'takes no calls',
  refused: 'refused lately',
  asked: 'refused this call',
}
