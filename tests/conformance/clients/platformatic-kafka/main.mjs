// The conformance program of @platformatic/kafka: see ../README.md.

import { access } from './login.mjs'
import { readBack } from './client.mjs'
import { readAcrossGaps, run } from './program.mjs'
import { compression, headers, idempotent, keyed, largeMessages, roundRobin } from './records.mjs'
import { commitAndResume, groupProtocol, rebalance, seekPauseOffsetsForTimes } from './groups.mjs'
import { admin, leaderKilled, topicRecreated, transactions } from './cluster.mjs'
import { rollingRestart } from './restart.mjs'
import { schemas } from './schemas.mjs'

await run({
  'compression-none': compression('none'),
  'compression-gzip': compression('gzip'),
  'compression-snappy': compression('snappy'),
  'compression-lz4': compression('lz4'),
  'compression-zstd': compression('zstd'),
  keyed,
  'round-robin': roundRobin,
  headers,
  'large-messages': largeMessages,
  idempotent,
  transactions,
  rebalance,
  'seek-pause-offsets-for-times': seekPauseOffsetsForTimes,
  'commit-and-resume': commitAndResume,
  admin,
  gaps: readAcrossGaps(readBack),
  'leader-killed': leaderKilled,
  'rolling-restart': rollingRestart,
  'topic-recreated': topicRecreated,
  'group-protocol-classic': groupProtocol('classic'),
  'group-protocol-consumer': groupProtocol('consumer'),
  'schema-avro': schemas('AVRO'),
  'schema-protobuf': schemas('PROTOBUF'),
  'schema-json': schemas('JSON'),
  ...access
})
