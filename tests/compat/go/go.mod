// The version of Consul's Go client whose tests scripts/test go-client runs. After a change, update go.sum with
//     go list -mod=mod -test -deps github.com/hashicorp/consul/api/...
module muster/compat

go 1.26.7

require github.com/hashicorp/consul/api v1.34.5
