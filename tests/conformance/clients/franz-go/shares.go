// Share consumers and a producer that obey commands: "Share groups" in ../README.md.
package main

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

var statuses = map[string]kgo.AckStatus{
	"ACCEPT": kgo.AckAccept, "RELEASE": kgo.AckRelease, "REJECT": kgo.AckReject, "RENEW": kgo.AckRenew,
}

// shares obeys commands until standard input ends. An error of a client ends the process.
func shares(ctx context.Context, env *Env) (string, Numbers, error) {
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())
	plain := must(newClient(env, manual))
	transactional := must(newClient(env, manual, kgo.TransactionalID(env.Name("producer"))))
	producer := plain
	actions := map[string]chan []string{}
	for env.answers.Scan() {
		switch words := strings.Fields(env.answers.Text()); words[0] {
		case "join":
			options := []kgo.Opt{kgo.ShareGroup(words[2]), kgo.ConsumeTopics(words[3])}
			if limit := must(strconv.Atoi(words[4])); limit > 0 {
				options = append(options, kgo.ShareMaxRecords(int32(limit)), kgo.ShareMaxRecordsStrict())
			}
			actions[words[1]] = make(chan []string, 1)
			go work(ctx, env, words[1], options, actions[words[1]])
		case "acknowledge":
			actions[words[1]] <- words[2:]
		case "send":
			report("producer", sendValues(ctx, producer, words[1], words[2], words[3:]))
		case "begin":
			producer = transactional
			exitOn(producer.BeginTransaction())
			report("producer", nil)
		case "commit", "abort":
			exitOn(producer.EndTransaction(ctx, words[0] == "commit"))
			producer = plain
			report("producer", nil)
		default:
			log.Fatalf("no such command: %v", words)
		}
	}
	return "all commands are done", nil, env.answers.Err()
}

func sendValues(ctx context.Context, producer *kgo.Client, topic, partition string, values []string) (offsets []string) {
	index := int32(must(strconv.Atoi(partition)))
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Partition: index, Key: []byte(partition), Value: []byte(value)})
	}
	exitOn(producer.ProduceSync(ctx, records...).FirstErr())
	for _, record := range records {
		offsets = append(offsets, fmt.Sprint(record.Offset))
	}
	return offsets
}

func work(ctx context.Context, env *Env, worker string, options []kgo.Opt, actions <-chan []string) {
	var results ackResults
	client := must(newClient(env, append(options, kgo.ShareAckCallback(results.add))...))
	for {
		fetches := client.PollFetches(ctx)
		exitOn(fetches.Err())
		records := fetches.Records()
		if len(records) == 0 {
			continue
		}
		var described []string
		for _, r := range records {
			described = append(described, fmt.Sprintf("%d:%d:%d:%s:%s", r.Partition, r.Offset, r.DeliveryCount(), r.Key, r.Value))
		}
		report(worker, described)
		for held := true; held; {
			chosen := <-actions
			for index, record := range records {
				record.Ack(statuses[chosen[index]])
			}
			exitOn(client.FlushAcks(ctx))
			report(worker, results.drain())
			held = chosen[0] == "RENEW"
		}
	}
}

// ackResults collects the responses to acknowledgements, which arrive in another goroutine.
type ackResults struct {
	mutex sync.Mutex
	words []string
}

func (a *ackResults) add(_ *kgo.Client, results kgo.ShareAckResults) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	for _, result := range results {
		word := "ok"
		if result.Err != nil {
			word = strings.ReplaceAll(result.Err.Error(), " ", "_")
		}
		a.words = append(a.words, fmt.Sprintf("%d:%s", result.Partition, word))
	}
}

func (a *ackResults) drain() (words []string) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	words, a.words = a.words, nil
	return words
}

func report(sender string, words []string) { fmt.Println(sender, strings.Join(words, " ")) }

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	exitOn(err)
	return value
}
