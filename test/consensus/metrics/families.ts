/** A metric family of a scrape, which lists them in order. */
export interface Family {
  readonly name: string
  readonly kind: string
  readonly help: string
  readonly samples: readonly Sample[]
}

export interface Sample {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

/** Extracts the families from a scrape. It does not validate the format: promtool.slow.test.ts does. */
export function parse(text: string): Family[] {
  return text
    .split(/^# HELP /m)
    .slice(1)
    .map((block) => {
      const [, name = '', help = '', kind = ''] = /^(\S+) (.*)\n# TYPE \1 (\w+)/.exec(block) ?? []
      return { name, kind, help, samples: block.trimEnd().split('\n').slice(2).map(sampleOf) }
    })
}

function sampleOf(line: string): Sample {
  const [, name = '', labels = '', value] = /^(\w+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? []
  if (value === undefined) throw new Error(`invalid sample: ${line}`)
  const pairs = [...labels.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)].map(([, label, text]) => [label, text])
  return { name, labels: Object.fromEntries(pairs), value: Number(value.replace('Inf', 'Infinity')) }
}
