// Logs in as the user app, puts each key that it reads from standard input, and prints "OK" or the error.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const limit = 30 * time.Second

func main() {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: os.Args[1:], DialTimeout: limit, Username: "app", Password: os.Getenv("APP_PASSWORD")})
	if err != nil {
		log.Fatal(err)
	}
	for keys := bufio.NewScanner(os.Stdin); keys.Scan(); {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		if _, err := client.Put(ctx, keys.Text(), "v"); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("OK")
		}
		cancel()
	}
}
