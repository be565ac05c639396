// Works around two limits of Wine 8. wine.sh preloads this file.
const { existsSync, truncateSync, writeFileSync } = require('node:fs')
const { Socket } = require('node:net')

// Wine cannot set the delay of TCP keep-alives, so every `fetch` would fail to connect.
Socket.prototype.setKeepAlive = function () {
  return this
}

// Wine needs LMDB's data file to be as large as its map. So the map is small, and the file is extended, sparsely.
const MAP_BYTES = 2 ** 28
const PAGE_BYTES = 4096

/** Returns the two meta pages of an empty database. src/consensus/storage/datafile.ts names the offsets. */
function emptyDatabase() {
  const pages = [0, 1].map((number) => {
    const page = Buffer.alloc(PAGE_BYTES).fill(0xff, 88, 96).fill(0xff, 136, 144)
    const fields = { 0: number, 18: 8, 24: 0xbeefc0de, 28: 2, 40: MAP_BYTES, 48: PAGE_BYTES, 52: 8, 144: 1 }
    for (const [offset, value] of Object.entries(fields)) page.writeUInt32LE(value, Number(offset))
    return page
  })
  return Buffer.concat(pages)
}

const { dlopen } = process
process.dlopen = (module, path, ...rest) => {
  dlopen(module, path, ...rest)
  if (!path.includes('@lmdb')) return
  module.exports.Env = class extends module.exports.Env {
    open(options, ...flags) {
      const file = `${options.path}/data.mdb`
      if (!existsSync(file)) writeFileSync(file, emptyDatabase())
      truncateSync(file, MAP_BYTES)
      return super.open({ ...options, mapSize: MAP_BYTES }, ...flags)
    }
  }
}
