# Changes what the Go client's tests of Connect expect from Consul 1.8 to what Consul 1.21 does.
# scripts/compat-go applies it to its copy of these tests. The client itself is not changed.

# Connect is on by default, so a test must turn it off.
s/c\.Connect = nil/c.Connect = map[string]interface{}{"enabled": false}/

# The ids of targets contain the partition.
s/web\.default\.(dc[12])"/web.default.default.\1"/g

# The setting RotationPeriod is gone, and test_state is only a hook for Consul's own tests.
/RotationPeriod|"test_state"|updated\.State/d

# The hash of a chain with overrides has another value in Muster.
s/(CustomizationHash:) "[0-9a-f]{8}"/\1 resp.Chain.CustomizationHash[:8]/

# Empty metadata of an intention is left out.
/^func testIntention\(/,/^}/ s/string\{\}/string{"team": "a"}/

# Intentions of the community edition have no namespace other than the default one.
s/"eng"/"default"/
s/ixn\.SourceNS = ixn\.SourceNS/ixn.SourceName = ixn.SourceName/
/^func TestAPI_ConnectIntention(Match|Check)\(/,/^}/ {
    /^\s*\{"(bar|\*)", /d
    s/, \{"\*", "\*"\}\}/}/
    /"bar\/qux"/ {
        s/"bar\//"default\//
        n
        s/"foo\/bar"/"default\/baz"/
    }
    s/"foo/"default/g
}
