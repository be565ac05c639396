import type { Chapter } from './chapter.ts'
import { CRASH, LOST, ONE_SYNC } from './failures.ts'
import { APART, CONFLICT, CYCLE, ONE_COMMAND } from './order.ts'

export const CHAPTERS: readonly Chapter[] = [ONE_COMMAND, APART, CONFLICT, CYCLE, CRASH, LOST, ONE_SYNC]
