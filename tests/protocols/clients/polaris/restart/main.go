// An application with polaris-go. The library sends its heartbeats, and keeps its instances and its file current.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/polarismesh/polaris-go"
	"github.com/polarismesh/polaris-go/pkg/config"
)

const settings = `
global:
  serverConnector: {addresses: ["%[1]s:8091"]}
  statReporter: {enable: false}
config:
  configConnector: {addresses: ["%[1]s:8093"]}
`

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	loaded := must(config.LoadConfiguration([]byte(fmt.Sprintf(settings, os.Getenv("AGENT")))))
	context := must(polaris.NewSDKContextByConfig(loaded))
	own := &polaris.InstanceRegisterRequest{}
	own.Namespace, own.Service, own.Host, own.Port = "default", os.Getenv("NAME"), "192.0.2.1", 80
	own.SetTTL(2)
	own.SetTimeout(30 * time.Second)
	must(polaris.NewProviderAPIByContext(context).RegisterInstance(own))
	file := must(polaris.NewConfigAPIByContext(context).GetConfigFile("default", "shop", "application.properties"))
	for consumer := polaris.NewConsumerAPIByContext(context); ; time.Sleep(500 * time.Millisecond) {
		fmt.Println(strings.Replace(file.GetContent(), "round=", "file ", 1))
		request := &polaris.GetOneInstanceRequest{}
		request.Namespace, request.Service = "default", "backend"
		if response, err := consumer.GetOneInstance(request); err == nil {
			fmt.Println("service", response.GetInstance().GetPort())
		} else {
			fmt.Println(err)
		}
	}
}
