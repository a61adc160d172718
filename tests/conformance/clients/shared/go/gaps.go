package main

import (
	"context"
	"os"
	"strconv"
	"strings"
)

// ReadAcrossGaps is the scenario `gaps`. read notes all records of the topic in the ledger.
func ReadAcrossGaps(read func(ctx context.Context, env *Env, ledger *Ledger, topic string) error) Scenario {
	return func(ctx context.Context, env *Env) (string, Numbers, error) {
		ledger := NewLedger()
		for number, word := range strings.Split(os.Getenv("GAP_OFFSETS"), ",") {
			offset, err := strconv.ParseInt(word, 10, 64)
			if err != nil {
				return "", nil, err
			}
			ledger.Acknowledged(number, 0, offset)
		}
		if err := read(ctx, env, ledger, os.Getenv("GAP_TOPIC")); err != nil {
			return "", nil, err
		}
		return "all read", Numbers{"messages": ledger.Count()}, ledger.Check(true)
	}
}
