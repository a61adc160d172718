// Small records with franz-go, as fast as possible. ../small_records.py runs this program.
//
//	produce ADDRESSES TOPIC SIZE COUNT   ends when COUNT records are acknowledged
//	consume ADDRESSES TOPIC SIZE COUNT   ends when COUNT records are read
//
// Both print a line of progress each second, and one at the end: the seconds since the start, and
// the records that are acknowledged or read. Any failed record ends the program.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var done atomic.Int64

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// The defaults include acks=all and idempotence.
func produce(brokers kgo.Opt, topic string, size int, count int64) {
	client := must(kgo.NewClient(brokers, kgo.DefaultProduceTopic(topic), kgo.MaxBufferedRecords(100_000),
		kgo.ProducerLinger(10*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression())))
	value := make([]byte, size)
	must(rand.Read(value))
	pool := sync.Pool{New: func() any { return new(kgo.Record) }}
	acknowledged := func(record *kgo.Record, err error) {
		*must(record, err) = kgo.Record{}
		pool.Put(record)
		done.Add(1)
	}
	for range count {
		record := pool.Get().(*kgo.Record)
		record.Value = value
		client.Produce(context.Background(), record, acknowledged)
	}
	must(0, client.Flush(context.Background()))
}

func consume(brokers kgo.Opt, topic string, _ int, count int64) {
	client := must(kgo.NewClient(brokers, kgo.ConsumeTopics(topic)))
	for done.Load() < count {
		fetches := client.PollFetches(context.Background())
		done.Add(int64(must(fetches.NumRecords(), fetches.Err())))
	}
}

func main() {
	run := map[string]func(kgo.Opt, string, int, int64){"produce": produce, "consume": consume}[os.Args[1]]
	brokers := kgo.SeedBrokers(strings.Split(os.Args[2], ",")...)
	size, count := must(strconv.Atoi(os.Args[4])), must(strconv.ParseInt(os.Args[5], 10, 64))
	began, seconds, ended := time.Now(), time.Tick(time.Second), make(chan struct{})
	go func() {
		run(brokers, os.Args[3], size, count)
		close(ended)
	}()
	for isRunning := true; isRunning; {
		select {
		case <-seconds:
		case <-ended:
			isRunning = false
		}
		fmt.Println(time.Since(began).Seconds(), done.Load())
	}
}
