"""Agents join with `provider=aws` through moto. `scripts/test cloud` starts this with a folder for logs."""

import json
import sys
from pathlib import Path

import boto3
from runner import run
from support import NETWORK, Agent, AgentProgram, Machine, Program, eventually, request

REGION = "eu-west-1"
MOTO = f"{NETWORK}.9:5000"


def policy(**statement) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


def client(service: str):
    keys = {"aws_access_key_id": "setup", "aws_secret_access_key": "setup"}
    return boto3.client(service, endpoint_url=f"http://{MOTO}", region_name=REGION, **keys)


class CloudScenarios:
    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.number = 1
        self.server = Agent(machine, 1)

        host, port = MOTO.split(":")
        Program(machine, "moto", [sys.executable, "-m", "moto.server", "--host", host, "--port", port])
        eventually("moto answers", lambda: request(MOTO, "GET", "/moto-api/")[0] == 200)
        self.create_instances()
        self.create_credentials()
        # From now on, moto checks signatures and permissions.
        assert request(MOTO, "POST", "/moto-api/reset-auth", 0, {"Content-Type": "text/plain"})[0] == 200

    def create_instances(self) -> None:
        ec2 = client("ec2")
        for role, ip in (("a server+", self.server.ip), ("stopped", f"{NETWORK}.100")):
            tags = [{"ResourceType": "instance", "Tags": [{"Key": "role", "Value": role}]}]
            created = ec2.run_instances(
                ImageId="ami-12c6146b", MinCount=1, MaxCount=1, PrivateIpAddress=ip, TagSpecifications=tags
            )
            if role == "stopped":
                ec2.stop_instances(InstanceIds=[created["Instances"][0]["InstanceId"]])

    def create_credentials(self) -> None:
        iam = client("iam")
        allowed = {"PolicyName": "join", "PolicyDocument": policy(Action="ec2:DescribeInstances", Resource="*")}
        self.keys = {}
        for user in ("member", "stranger"):
            iam.create_user(UserName=user)
            self.keys[user] = iam.create_access_key(UserName=user)["AccessKey"]
        iam.put_user_policy(UserName="member", **allowed)

        trust = policy(Action="sts:AssumeRole", Principal={"AWS": "*"})
        role = iam.create_role(RoleName="member", AssumeRolePolicyDocument=trust)["Role"]
        iam.put_role_policy(RoleName="member", **allowed)
        self.keys["role"] = client("sts").assume_role(RoleArn=role["Arn"], RoleSessionName="join")["Credentials"]

    def expect(self, message: str, keys: dict, tag: str = "a server+") -> AgentProgram:
        """Starts an agent with these keys, and waits for a message in its log."""
        self.number += 1
        entry = (
            f'provider=aws endpoint=http://{MOTO} region={REGION} tag_key=role tag_value="{tag}" '
            f'access_key_id={keys["AccessKeyId"]} secret_access_key="{keys["SecretAccessKey"]}" '
            f'session_token="{keys.get("SessionToken", "")}"'
        )
        flags = [f"-retry-join={entry}", "-log-level=trace"]
        agent = AgentProgram(self.machine, f"n{self.number}", f"{NETWORK}.{self.number}", flags)

        eventually(message, lambda: message in agent.log.read_text())
        log = agent.log.read_text()
        assert keys["AccessKeyId"] not in log and keys["SecretAccessKey"] not in log
        return agent

    def assert_is_member(self, agent: AgentProgram) -> None:
        eventually("a member", lambda: agent.node in [one["Name"] for one in self.server.get("/v1/agent/members")])

    def test_agent_joins_with_an_access_key(self) -> None:
        self.assert_is_member(self.expect("join completed", self.keys["member"]))

    def test_agent_joins_with_the_temporary_credentials_of_a_role(self) -> None:
        self.assert_is_member(self.expect("join completed", self.keys["role"]))

    def test_wrong_secret_is_refused(self) -> None:
        self.expect("check the credentials", {**self.keys["member"], "SecretAccessKey": "another-secret"})

    def test_missing_permission_is_named(self) -> None:
        self.expect("need the permission ec2:DescribeInstances", self.keys["stranger"])

    def test_stopped_instances_are_left_out(self) -> None:
        self.expect(f"no running instance in {REGION}", self.keys["member"], tag="stopped")


run([CloudScenarios], Path(sys.argv[1]))
