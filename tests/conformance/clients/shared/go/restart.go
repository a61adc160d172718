package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

// Role is one part of the scenario rolling-restart. name is that of the topic and of the group.
type Role func(ctx context.Context, env *Env, name string) error

// RollingRestart runs the roles until the input ends. send and read return only after an error, and
// are then started again. describe lists and describes all groups once, with a new client.
func RollingRestart(send, read, describe Role) Scenario {
	return func(_ context.Context, env *Env) (string, Numbers, error) {
		for label, role := range map[string]Role{"producer": send, "consumer": read, "admin": describe} {
			go func() {
				for range time.Tick(500 * time.Millisecond) {
					err := role(context.Background(), env, env.Name("group"))
					ReportError(label, err)
					if err == nil && label == "admin" {
						fmt.Println("described")
					}
				}
			}()
		}
		_, err := io.Copy(io.Discard, os.Stdin)
		return "the input has ended", nil, err
	}
}

// SendForever calls send with the numbers from 0, one every 20 ms.
func SendForever(send func(number int)) error {
	ticks := time.Tick(20 * time.Millisecond)
	for number := 0; ; number++ {
		<-ticks
		send(number)
	}
}

// ReportSent prints the result of sending a record.
func ReportSent(number int, err error) {
	ReportError("producer", err)
	if err == nil {
		fmt.Println("acknowledged", number)
	}
}

// ReportRead prints the number with which a value begins.
func ReportRead(value []byte) {
	number, _, _ := strings.Cut(string(value), " ")
	fmt.Println("read", number)
}

// ReportError prints an error, unless it is nil.
func ReportError(role string, err error) {
	if err != nil {
		fmt.Printf("error %s: %q\n", role, err.Error())
	}
}
