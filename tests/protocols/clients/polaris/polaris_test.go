// Tests polaris-go against the agent that `run` starts. Its node is in the zone "a" of the region "eu".
package polaris_test

import (
	"fmt"
	"os"
	"os/exec"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/polarismesh/polaris-go"
	"github.com/polarismesh/polaris-go/api"
	"github.com/polarismesh/polaris-go/pkg/config"
	"github.com/polarismesh/polaris-go/pkg/model"
)

// Only the addresses are needed. The rest turns reporting off.
const settings = `
global:
  serverConnector: {addresses: ["127.0.0.1:8091"]}
  statReporter: {enable: false}
config:
  configConnector: {addresses: ["127.0.0.1:8093"]}
`

// client has its own connections and caches, and one service.
type client struct {
	*testing.T
	context api.SDKContext
	service string
	// Whether calls are reported to the circuit breaker.
	hasBreaker bool
}

func start(t *testing.T, service string) client {
	t.Parallel()
	c := client{T: t, service: service}
	loaded, err := config.LoadConfiguration([]byte(settings))
	c.check(err)
	c.context, err = polaris.NewSDKContextByConfig(loaded)
	c.check(err)
	return c
}

func (c client) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c client) expect(wanted string, look func() string) {
	c.Helper()
	for end := time.Now().Add(60 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		if found := look(); found == wanted {
			return
		} else if time.Now().After(end) {
			c.Fatalf("wanted %q, found %q", wanted, found)
		}
	}
}

func (c client) muster(input string, arguments ...string) {
	c.Helper()
	command := exec.Command(os.Getenv("MUSTER_BINARY"), arguments...)
	command.Stdin = strings.NewReader(input)
	if output, err := command.CombinedOutput(); err != nil {
		c.Fatalf("%v: %s", arguments, output)
	}
}

// register adds an instance whose version is its port. The library sends its heartbeats.
func (c client) register(port int, zone string) string {
	version, request := fmt.Sprint(port), &polaris.InstanceRegisterRequest{}
	request.Namespace, request.Service, request.Host, request.Port = "default", c.service, "127.0.0.1", port
	request.Version, request.Location = &version, &model.Location{Region: "eu", Zone: zone}
	request.SetTTL(2)
	response, err := polaris.NewProviderAPIByContext(c.context).RegisterInstance(request)
	c.check(err)
	return response.InstanceID
}

// report tells the circuit breaker about a call, and returns the instance as the breaker knows it.
func (c client) report(port uint32, hasFailed bool) model.Resource {
	service := &model.ServiceKey{Namespace: "default", Service: c.service}
	called, err := model.NewInstanceResource(service, nil, "http", "127.0.0.1", port)
	c.check(err)
	result := &model.ResourceStat{Resource: called, RetCode: "0", Delay: time.Millisecond, RetStatus: model.RetSuccess}
	if hasFailed {
		result.RetStatus = model.RetFail
	}
	c.check(polaris.NewCircuitBreakerAPIByContext(c.context).Report(result))
	return called
}

// call chooses instances for a user, and counts their ports. Calls to the port `failing` are reported as errors.
func (c client) call(times int, user string, failing uint32) map[uint32]int {
	consumer, counts := polaris.NewConsumerAPIByContext(c.context), map[uint32]int{}
	for ; times > 0; times-- {
		request := &polaris.GetOneInstanceRequest{}
		request.Namespace, request.Service = "default", c.service
		request.SourceService = &model.ServiceInfo{Namespace: "default", Service: "caller", Metadata: map[string]string{"user": user}}
		response, err := consumer.GetOneInstance(request)
		if err != nil {
			return nil
		}
		port := response.GetInstance().GetPort()
		counts[port]++
		if c.hasBreaker {
			c.report(port, port == failing)
		}
	}
	return counts
}

func (c client) expectPorts(wanted, user string, failing uint32) {
	c.Helper()
	c.expect(wanted, func() string {
		ports := []int{}
		for port := range c.call(500, user, failing) {
			ports = append(ports, int(port))
		}
		sort.Ints(ports)
		return fmt.Sprint(ports)
	})
}

func (c client) expectShare(port uint32, percent int) {
	c.Helper()
	if calls := c.call(20000, "", 0)[port]; calls < (percent-2)*200 || calls > (percent+2)*200 {
		c.Fatalf("port %d has got %d of 20000 calls, not %d %%", port, calls, percent)
	}
}

func TestInstancesOfTwoProtocolsShareTheCalls(t *testing.T) {
	c := start(t, "mixed")
	id := c.register(1, "a")
	c.muster("", "services", "register", "-name=mixed", "-port=2")
	c.expectPorts("[1 2]", "", 0)
	c.expectShare(1, 50)
	provider, beat, removal := polaris.NewProviderAPIByContext(c.context), &polaris.InstanceHeartbeatRequest{}, &polaris.InstanceDeRegisterRequest{}
	beat.InstanceID, removal.InstanceID = id, id
	c.check(provider.Heartbeat(beat))
	c.check(provider.Deregister(removal))
	c.expectPorts("[2]", "", 0)
}

// The agent compresses a list of this length if the library accepts gzip.
func TestLongListIsRead(t *testing.T) {
	c, ports := start(t, "long"), []int{}
	for port := 1; port <= 15; port++ {
		c.register(port, "a")
		ports = append(ports, port)
	}
	c.expectPorts(fmt.Sprint(ports), "", 0)
}

func TestCanaryGetsItsShare(t *testing.T) {
	c := start(t, "canary")
	c.register(1, "a")
	c.register(2, "a")
	c.muster(`Routes = [
	  { Name = "testers", When = { user = ["ann", "b,*"] }, To = [{ Meta = { version = "2" } }] },
	  { Name = "canary", To = [{ Meta = { version = "1" }, Weight = 9 }, { Meta = { version = "2" }, Weight = 1 }] },
	]`, "traffic", "write", "canary", "-")
	c.expectPorts("[2]", "ann", 0)
	c.expectPorts("[2]", "b,*", 0)
	c.expectShare(2, 10)
}

func TestCallsStayInTheZoneOfTheNode(t *testing.T) {
	c := start(t, "near")
	c.register(1, "a")
	c.register(2, "b")
	c.expectPorts("[1 2]", "", 0)
	c.muster("Nearby = {}", "traffic", "write", "near", "-")
	c.expectPorts("[1]", "", 0)
}

func TestLimitRefusesCallsOfEachUser(t *testing.T) {
	c := start(t, "limited")
	c.muster(`Limits = [{ Name = "a", When = { path = ["/a"] }, Per = "user", Rate = 3, Period = "24h" }]`, "traffic", "write", "limited", "-")
	round := 0
	c.expect("[3 3 10]", func() string {
		round++
		allowed := []int{0, 0, 0}
		for at, path := range []string{"/a", "/a", "/b"} {
			for n := 0; n < 10; n++ {
				request := polaris.NewQuotaRequest()
				request.SetNamespace("default")
				request.SetService("limited")
				request.SetMethod(path)
				request.AddArgument(model.BuildCustomArgument("user", fmt.Sprint(round, at)))
				quota, err := polaris.NewLimitAPIByContext(c.context).GetQuota(request)
				c.check(err)
				if quota.Get().Code == model.QuotaResultOk {
					allowed[at]++
				}
			}
		}
		return fmt.Sprint(allowed)
	})
}

func TestBreakerOpensAndCloses(t *testing.T) {
	c := start(t, "fragile")
	c.register(1, "a")
	c.register(2, "a")
	c.muster(`Breaker = { Consecutive = 3, Pause = "2s" }`, "traffic", "write", "fragile", "-")
	// The library blocks for ever if it gets a burst of reports about an instance before it has loaded the rule.
	for _, port := range []uint32{1, 2} {
		called := c.report(port, false)
		c.expect("breaker", func() string {
			state, err := polaris.NewCircuitBreakerAPIByContext(c.context).Check(called)
			c.check(err)
			return state.RuleName
		})
	}
	c.hasBreaker = true
	c.expectPorts("[1 2]", "", 0)
	c.expectPorts("[1]", "", 2)
	c.expectPorts("[1 2]", "", 0)
}

func TestFilesArePublishedAndFollowed(t *testing.T) {
	c := start(t, "")
	files := polaris.NewConfigAPIByContext(c.context)
	c.check(files.CreateConfigFile("dev", "shop", "db.yml", "one"))
	c.check(files.PublishConfigFile("dev", "shop", "db.yml"))
	file, err := files.GetConfigFile("dev", "shop", "db.yml")
	c.check(err)
	c.expect("one", file.GetContent)
	c.check(files.UpdateConfigFile("dev", "shop", "db.yml", "two"))
	c.check(files.PublishConfigFile("dev", "shop", "db.yml"))
	c.expect("two", file.GetContent)
	group, err := polaris.NewConfigGroupAPIByContext(c.context).GetConfigGroup("dev", "shop")
	c.check(err)
	if listed, _, _ := group.GetFiles(); len(listed) != 1 || listed[0].FileName != "db.yml" {
		t.Fatalf("the group has %v", listed)
	}
	c.muster("", "appconfig", "grey", "set", "-namespace=dev", "-percent=100", "shop/db.yml", "grey")
	c.expect("grey", file.GetContent)
	c.muster("", "appconfig", "grey", "end", "-namespace=dev", "shop/db.yml")
	c.expect("two", file.GetContent)
	c.muster("", "appconfig", "delete", "-namespace=dev", "shop/db.yml")
	c.expect("false", func() string { return fmt.Sprint(file.HasContent()) })
}
