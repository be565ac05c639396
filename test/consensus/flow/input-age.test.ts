import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { InputAge } from '../../../src/consensus/flow/input-age.ts'

const test = suite('the age of input')

test('input ages only while its connection waits for a quantum', () => {
  const age = new InputAge()
  age.receivedBytes += 100
  age.wait(100, 1000)
  age.stop(1200)
  assert.is(age.oldestMs(5000), 200)
  age.receivedBytes += 100
  age.wait(150, 9000)
  assert.equal([age.oldestMs(9050), age.spanMs], [250, 200])
  age.keep(100)
  assert.equal([age.oldestMs(9050), age.spanMs], [50, 0])
  age.keep(0)
  assert.is(age.oldestMs(9050), 0)
})

test('a trickle of input keeps few arrival times, and none makes input younger', () => {
  const [age, total] = [new InputAge(), 60_000]
  for (let ms = 0; ms < total; ms++) {
    age.receivedBytes += 1
    age.wait(ms + 1, ms)
  }
  const ages = new Set<number>()
  for (let bytes = total; bytes > 0; bytes--) {
    age.keep(bytes)
    ages.add(age.oldestMs(total))
    assert.ok(age.oldestMs(total) >= bytes && age.oldestMs(total) <= bytes + total / 8)
  }
  assert.ok(ages.size < 64, `${ages.size} times`)
})

test.run()
