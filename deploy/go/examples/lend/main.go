// Lends a door to a second connection, which uses it until it is taken back.
//
//	lend URI
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"twofold.invalid/twofold"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: lend URI")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	owner, err := twofold.Connect(ctx, os.Args[1])
	check(err)
	defer owner.Close()
	door, err := owner.Export(func(_ context.Context, call *twofold.Call) (twofold.Answer, error) {
		return twofold.Answer{Body: []byte("done: " + call.Method)}, nil
	})
	check(err)
	_, err = owner.Serve(ctx, "desk", func(context.Context, *twofold.Call) (twofold.Answer, error) {
		return twofold.Answer{Object: door.Reference}, nil
	})
	check(err)

	holder, err := twofold.Connect(ctx, os.Args[1])
	check(err)
	defer holder.Close()
	loan, err := holder.Call(ctx, "desk", "borrow", nil)
	check(err)
	defer loan.Object.Close()
	answer, err := loan.Object.Call(ctx, "unlock", nil)
	check(err)
	fmt.Println(string(answer.Body))

	check(door.Revoke("taken_back", "the loan has ended"))
	_, err = loan.Object.Call(ctx, "unlock", nil)
	fmt.Println(err)
}
