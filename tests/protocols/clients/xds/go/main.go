// Calls a target with gRPC for Go. ../callers.py describes the input and the output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	_ "google.golang.org/grpc/xds"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func askName(channel *grpc.ClientConn, headers []string) string {
	limited, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	var name wrapperspb.StringValue
	withHeaders := metadata.AppendToOutgoingContext(limited, headers...)
	if err := channel.Invoke(withHeaders, "/test.Backend/Name", &emptypb.Empty{}, &name); err != nil {
		log.Print(err)
		return "failed"
	}
	return name.Value
}

func main() {
	channel, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(strings.ReplaceAll(lines.Text(), "=", " "))
		count, _ := strconv.Atoi(words[0])
		results := map[string]int{}
		for range count {
			results[askName(channel, words[1:])]++
		}
		for name, number := range results {
			fmt.Printf("%s=%d ", name, number)
		}
		fmt.Println()
	}
}
