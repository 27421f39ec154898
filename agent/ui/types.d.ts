// Types that all scripts can use without importing them: the JSON of the HTTP API, and what `h`
// accepts.

// ---- Services and nodes ----

type Status = 'passing' | 'warning' | 'critical';
/** Health of an instance. Maintenance takes precedence over all statuses. */
type Health = Status | 'maintenance';

interface HealthCheck {
  Node: string;
  CheckID: string;
  Name: string;
  Status: Status;
  Notes: string;
  Output: string;
  /** Empty for a check of the whole node. */
  ServiceID: string;
  ServiceName: string;
  /** Such as `http` or `ttl`. Empty for checks that no agent runs. */
  Type: string;
  Interval: string;
  Timeout: string;
}

interface CatalogNode {
  ID: string;
  Node: string;
  Address: string;
  Datacenter: string;
  TaggedAddresses: Record<string, string> | null;
  Meta: Record<string, string> | null;
}

interface Weights {
  Passing: number;
  Warning: number;
}

interface NodeService {
  ID: string;
  Service: string;
  Kind?: string;
  Tags: string[];
  /** Empty if the service has the address of its node. */
  Address: string;
  TaggedAddresses?: Record<string, { Address: string; Port: number }>;
  Meta: Record<string, string> | null;
  Port?: number;
  Ports?: { Name: string; Port: number; Default: boolean }[];
  SocketPath?: string;
  Weights: Weights;
  EnableTagOverride: boolean;
  Proxy?: object;
  Connect?: object;
  ModifyIndex?: number;
}

interface ServiceInstance {
  Node: CatalogNode;
  Service: NodeService;
  /** The checks of the node, then those of the instance. */
  Checks: HealthCheck[];
}

/** An instance as all protocols see it. Only those of Nacos, Eureka and Polaris have a `Registration`. */
interface RegisteredInstance {
  Node: string;
  ServiceID: string;
  Protocol: 'consul' | 'nacos' | 'eureka' | 'zookeeper' | 'polaris';
  Weight: number;
  Meta: Record<string, string>;
  Registration?: { Status: string; Weight: number; Lease: string; Time: string };
  Override?: { Status?: string; Weight?: number; Meta: Record<string, string> };
}

interface ZnodeChild {
  Name: string;
  Kind: 'persistent' | 'ephemeral' | 'container' | 'ttl';
  Size: number;
  ChildCount: number;
  ModifyTime: string;
}

interface Znode extends Omit<ZnodeChild, 'Name'> {
  Path: string;
  Session?: string;
  TTL?: string;
  Version: number;
  CreateTime: string;
  /** Missing if the token may only read znodes below this one. */
  Data?: string | null;
  ACL?: string[];
  Children: ZnodeChild[];
  MoreChildren: boolean;
}

interface ServiceHealth {
  Name: string;
  /** The node of each instance. A `HealthSummary` has only failing nodes, and those of the servers. */
  Nodes: string[] | null;
  InstanceCount: number;
  InstancesPassing: number;
  InstancesWarning: number;
  InstancesCritical: number;
  InstancesInMaintenance: number;
}

interface ServiceSummary extends ServiceHealth {
  Kind?: string;
  Tags: string[] | null;
  ExternalSources: string[] | null;
}

interface HealthSummary {
  Services: ServiceHealth[];
  Nodes: { Node: string; InstanceCount: number }[];
  /** Those that are not passing. */
  Checks: (HealthCheck & Indexes)[];
}

/** A check in a registration. Exactly one of the targets is set. */
interface CheckDefinition {
  HTTP?: string;
  TCP?: string;
  GRPC?: string;
  TTL?: string;
  Interval?: string;
  Timeout?: string;
}

/** A service as its agent registers it. */
interface ServiceDefinition {
  ID: string;
  Name: string;
  Kind?: string;
  Tags: string[];
  Address: string;
  Port?: number;
  Ports?: { Name: string; Port: number; Default: boolean }[];
  SocketPath?: string;
  TaggedAddresses?: Record<string, { Address: string; Port: number }>;
  Meta: Record<string, string> | null;
  Weights: Weights;
  EnableTagOverride?: boolean;
  Proxy?: object;
  Connect?: object;
  Check?: CheckDefinition;
}

interface CatalogRegistration {
  Node: string;
  Address?: string;
  SkipNodeUpdate?: boolean;
  Service?: Partial<NodeService>;
  Check?: Partial<HealthCheck>;
}

interface CatalogDeregistration {
  Node: string;
  ServiceID?: string;
}

// ---- Keys and values ----

interface KeyEntry {
  Key: string;
  /** In base64; `null` if it is empty. */
  Value: string | null;
  /** A text if the number is too large for JavaScript. */
  Flags: number | string;
  /** How often the key was locked. */
  LockIndex: number;
  /** The session that holds the lock. */
  Session?: string;
  CreateIndex: number;
  ModifyIndex: number;
}

interface LockedKey {
  Key: string;
  /** The session that holds the lock. */
  Session: string;
}

interface LockedKeys {
  Locks: LockedKey[];
  /** Whether there are more. */
  Truncated: boolean;
}

// ---- Configuration files ----

type Problem = import('./js/vendor/codemirror.js').Problem;

interface FileName {
  App: string;
  Name: string;
  Variant?: string | undefined;
}

interface AppSummary {
  Name: string;
  /** Number of its files that are not deleted. */
  Files: number;
  Drafts: number;
  /** The bound prefix of keys. */
  Prefix?: string;
}

interface AppFile extends FileName, Indexes {
  Format: import('./js/code/format.js').Format;
  Description: string;
  /** The current release; 0 if the file only has a draft. */
  Release: number;
  Deleted: boolean;
  Secret: boolean;
  Public?: boolean;
  Labels?: string[];
  Attributes?: Record<string, string>;
  /** The revision of the draft; 0 if there is none. */
  Draft: number;
  Rules: GreyRule[];
  /** Of the current release, like `Author` and `Time`. */
  Hash?: string;
  Author?: string;
  Time?: string;
}

interface Release {
  Secret: boolean;
  Release: number;
  Kind: 'publish' | 'rollback' | 'grey' | 'promote' | 'import' | 'key' | 'delete';
  Size: number;
  /** The release that it is based on or restores; 0 if there is none. */
  Base: number;
  /** The name of the user, or else the accessor id. Empty without ACLs. */
  Author: string;
  AccessorID: string;
  Protocol: string;
  Address: string;
  Node?: string;
  Time: string;
  Comment: string;
  /** Only if the release has needed approval. */
  Review?: { Author: string; Comment: string; Override: boolean; Approvers: { Author: string }[] };
}

/** A draft of an app that needs approvals. */
interface ProposedChange extends FileName {
  Revision: number;
  Delete: boolean;
  Author: string;
  Time: string;
  Comment: string;
  /** Accessor ids. */
  Editors: string[];
  Status: 'waiting' | 'approved' | 'rejected' | 'outdated';
  Required: number;
  Votes: { Author: string; Time: string; Approves: boolean; Comment: string }[];
}

interface NewRelease extends FileName, Pick<Release, 'Release' | 'Kind' | 'Author' | 'Time' | 'Comment'> {}

interface ArchivedFile extends FileName, Partial<Pick<AppFile, 'Format' | 'Description' | 'Secret' | 'Public' | 'Labels' | 'Attributes'>> {
  ContentBase64: string;
}

interface UnpackedArchive {
  Files: ArchivedFile[];
  Warnings: { Kind: 'no-app' | 'unlisted' | 'missing' | 'empty' | 'all-private'; Path: string }[];
  /** Those of Apollo, if the request must name one. */
  Environments: string[];
}

interface ReleaseOutcome {
  Release: number;
  Changed: boolean;
  Warnings?: string[];
}

interface BatchOutcome {
  /** Number of new releases. */
  Releases: number;
  /** For a whole app: the first 256 files that have changed. */
  Files: (FileName & { Changed: boolean; Deleted?: boolean; EndedRules?: string[] })[];
}

interface Draft {
  Size: number;
  Format: import('./js/code/format.js').Format;
  Secret: boolean;
  Revision: number;
  Base: number;
  Author: string;
  Time: string;
}

/** Selects clients. All parts that it has must match. */
interface GreyCondition {
  Percent?: number;
  Labels?: Record<string, string[]>;
  Addresses?: string[];
  Apps?: string[];
  Nodes?: string[];
}

interface GreyRule {
  /** Whether its content is secret. */
  Secret?: boolean;
  ID: string;
  /** One of these must match. */
  Match: GreyCondition[];
  Priority: number;
  Release: number;
  Comment: string;
}

interface Property {
  Key: string;
  Value: string;
  Comment: string;
}

interface PropertyChange {
  Key: string;
  /** `null` removes the key. */
  Value: string | null;
  Comment: string | undefined;
}

interface FileMatch extends FileName {
  Public: boolean;
  Secret: boolean;
  Labels: string[];
  Lines: { Line: number; Before: string; Match: string; After: string }[];
  MoreLines: boolean;
}

interface SearchResults {
  Services: { Name: string; Instances: { Node: string; ID: string; Address: string }[]; MoreInstances: boolean }[];
  Files: FileMatch[];
  Truncated: boolean;
  TimedOut: boolean;
}

interface AgentPort {
  /** `http`, or the name of an adapter. */
  Protocol: string;
  Host: string;
  AnyHost: boolean;
  Port: number;
  TLS: boolean;
  /** Whether clients that name no namespace get that of the request. */
  InNamespace: boolean;
  /** Whether the credentials of a client can choose the namespace of its team. */
  ServesTeams: boolean;
}

interface Subscriber {
  ID: string;
  App: string;
  Labels: Record<string, string>;
  Address: string;
  /** The node of its agent. */
  Node: string;
  Protocol: string;
  Release: number;
  /** The grey rule that gives it this release, or empty. */
  Rule: string;
  Since: string;
  /** Whether it has the content that it should have. */
  State: 'current' | 'behind';
  /** Why a template has not installed its file. */
  Error?: string;
}

interface AppTag {
  Name: string;
  Author: string;
  Time: string;
  /** Missing in lists. */
  Files?: (FileName & { Release: number })[];
}

interface AppPolicy {
  Approvals: number;
  KeepReleases: number;
  /** A duration, such as `2160h0m0s`. */
  KeepFor: string;
  Secret: boolean;
  /** Empty if the app is not bound to keys. */
  Prefix: string;
}

// ---- Templates and containers ----

interface TemplateStatus {
  Destination: string;
  /** Empty if the text is in the agent's settings. */
  Source: string;
  Dialect: string;
  State: 'waiting' | 'current' | 'failed';
  Error: string;
  LastKnown: boolean;
  Reads: string[];
  RenderedAt: string | null;
  ChangedAt: string | null;
  LastCommand: { Kind: 'check' | 'reload'; ExitCode: number | null; Output: string; EndedAt: string } | null;
}

interface ContainerStatus {
  ID: string;
  Name: string;
  Image: string;
  Status: 'registered' | 'ignored' | 'refused';
  Services: { ID: string; Name: string; Address: string; Port: number }[];
  /** Why the container, a port or a label was left out. */
  Reasons: string[];
}

// ---- Cluster ----

interface Namespace {
  Name: string;
  Description?: string;
  Meta?: Record<string, string>;
}

/** Says whether one service may call another. `*` stands for all services. */
interface Intention {
  /** Only intentions that were created with `POST` have one. */
  ID?: string;
  SourceName: string;
  SourcePeer?: string;
  DestinationName: string;
  /** Missing if the intention has `Permissions`. */
  Action?: string;
  /** Rules about HTTP requests. */
  Permissions?: unknown[];
  JWT?: { Providers?: unknown[] };
  Description?: string;
  Meta?: Record<string, string>;
  Precedence: number;
}

/** Positions of the first and the last change of an entry in the log of the servers. */
interface Indexes {
  CreateIndex: number;
  ModifyIndex: number;
}

interface KeyOperation {
  Verb: 'cas' | 'delete-cas' | 'delete-tree' | 'get-or-empty';
  Key: string;
  Value?: string;
  Flags?: string;
  /** For `cas` and `delete-cas`: the `ModifyIndex` that the key must have; 0 if it must not exist. */
  Index?: number;
}

interface TransactionError {
  /** Position of the operation in the transaction. */
  OpIndex: number;
  What: string;
}

/** A node with everything on it. */
interface FullNode extends Pick<CatalogNode, 'ID' | 'Node' | 'Address' | 'TaggedAddresses' | 'Meta'> {
  Services: (NodeService & Indexes)[];
  /** Checks of the node and of its services. */
  Checks: (HealthCheck & Indexes)[];
  /** Where else the node has services, checks or sessions. */
  OtherNamespaces?: string[];
}

/** Numbers of objects by their worst check. */
interface StatusCounts {
  Total: number;
  Passing: number;
  Warning: number;
  Critical: number;
}

/** A result of `muster doctor`. */
interface Finding {
  Level: 'ok' | 'unknown' | 'warning' | 'failure';
  Subject: string;
  Code: string;
  Message: string;
  Advice: string;
  /** A topic of the manual. */
  Manual: string;
  Arguments: Record<string, string>;
}

interface CatalogOverview {
  /** Checks with each name. */
  Checks: (StatusCounts & { Name: string })[];
}

/** A member of the cluster, as the gossip of our agent knows it. */
interface Member {
  Name: string;
  Addr: string;
  Tags: Record<string, string>;
  /** 1: alive, 2: leaving, 3: left, 4: failed. */
  Status: 1 | 2 | 3 | 4;
}

/** More details that our agent's gossip knows about a member. */
interface MemberDetails {
  Name: string;
  Status: 'alive' | 'leaving' | 'left' | 'failed';
  /** False if another member has the same name. */
  Listed: boolean;
  /** For how long our agent has known this status. */
  SinceMs: number;
  /** Time since the last message of the member; `null` for our agent itself. */
  HeardMs: number | null;
  /** Why the member has failed. */
  Why: string;
}

interface RaftServer {
  ID: string;
  Name: string;
  Address: string;
  /** As in `MemberDetails`; `none` if gossip does not know the server. */
  NodeStatus: string;
  Healthy: boolean;
  Status: 'leader' | 'voter' | 'non-voter';
  /** Time since the server heard from the leader, such as `52ms`. Negative if it never did. */
  LastContact: string;
  LastIndex: number;
}

interface AutopilotState {
  Healthy: boolean;
  /** How many voters can fail before the cluster stops. */
  FailureTolerance: number;
  Servers: Record<string, RaftServer>;
}

/** Position in a space in which distances are round-trip times. All numbers are in seconds. */
interface Coordinate {
  Vec: number[];
  Adjustment: number;
  Height: number;
}

interface NodeCoordinate {
  Node: string;
  Segment: string;
  Coord: Coordinate;
}

interface DatacenterCoordinates {
  Datacenter: string;
  /** The coordinates of the servers. */
  Coordinates: NodeCoordinate[];
}

interface Session {
  ID: string;
  Name: string;
  Node: string;
  /** In nanoseconds. */
  LockDelay: number;
  /** What happens to its locked keys when it ends. */
  Behavior: 'release' | 'delete';
  /** Such as `15s`. Empty for a session that does not expire. */
  TTL: string;
  /** Checks of its node that end it when they are critical. */
  NodeChecks: string[] | null;
  ServiceChecks: { ID: string }[] | null;
  CreateIndex: number;
}

// ---- Prepared queries ----

interface QueryFailover {
  NearestN: number;
  Datacenters: string[] | null;
  /** Used instead of `NearestN` and `Datacenters`. */
  Targets: { Datacenter: string; Peer: string }[] | null;
}

interface QueryDefinition {
  Name: string;
  /** The query is deleted with this session. */
  Session: string;
  /** `<hidden>` if the reader may not see it. */
  Token: string;
  Template: { Type: '' | 'name_prefix_match'; Regexp: string; RemoveEmptyTags: boolean };
  Service: {
    Service: string;
    Failover: QueryFailover;
    OnlyPassing: boolean;
    IgnoreCheckIDs: string[] | null;
    /** A node, `_agent`, or `_ip`. Empty for a random order. */
    Near: string;
    Tags: string[] | null;
    NodeMeta: Record<string, string> | null;
    ServiceMeta: Record<string, string> | null;
    Connect: boolean;
  };
  DNS: { TTL: string };
}

interface PreparedQuery extends QueryDefinition {
  ID: string;
  ModifyIndex: number;
}

/** What clients get from a query. */
interface QueryOutcome {
  Service: string;
  Nodes: ServiceInstance[];
  /** The datacenter of the instances. */
  Datacenter: string;
  /** Number of other datacenters that were tried. */
  Failovers: number;
  ResultsFilteredByACLs: boolean;
}

// ---- Events ----

interface UserEvent {
  ID: string;
  Name: string;
  /** In base64; `null` if it is empty. */
  Payload: string | null;
  /** Regular expressions for the agents that receive it. */
  NodeFilter: string;
  ServiceFilter: string;
  TagFilter: string;
}

// ---- Access control ----

/** In a request, the name is sufficient. */
interface AclLink {
  ID: string;
  Name: string;
}

/** What gives a token or role its permissions. */
interface AclGrants {
  Policies?: AclLink[] | null;
  /** Only for tokens. */
  Roles?: AclLink[] | null;
  ServiceIdentities?: { ServiceName: string; Datacenters?: string[] | null }[] | null;
  NodeIdentities?: { NodeName: string; Datacenter: string }[] | null;
  TemplatedPolicies?: TemplatedPolicy[] | null;
}

interface TemplatedPolicy {
  TemplateName: string;
  TemplateVariables?: { name?: string };
  Datacenters?: string[] | null;
}

interface AclToken extends AclGrants {
  AccessorID: string;
  /** `<hidden>` if the reader may not manage tokens. */
  SecretID: string;
  Description: string;
  /** Whether the token is valid in one datacenter only. */
  Local: boolean;
  /** The method with which its user has logged in. */
  AuthMethod?: string;
  ExpirationTime?: string;
  CreateTime: string;
  CreateIndex: number;
  ModifyIndex: number;
}

/** A name and a password for a token. */
interface AclUser extends AclGrants {
  Name: string;
  AccessorID: string;
  Description: string;
}

type UserDefinition = AclGrants & { Name: string; Description: string; Password: string };

/** A change that is about to be made. Without `ID` it creates an account, and without `Object` it deletes. */
interface AclEdit {
  Kind: 'token' | 'user' | 'member' | 'role' | 'policy';
  ID?: string;
  Object?: object;
}

interface EditPreview {
  Moves: { From: string; To: string; NeedsConfirmation: boolean; Tokens: Pick<AclToken, 'AccessorID' | 'Description'>[] }[];
  HomePolicy: string;
}

interface TeamMember {
  User: string;
  Role: 'reader' | 'editor' | 'publisher' | 'owner';
}

/** A token with everything that gives it permissions. */
interface ExpandedToken extends AclToken {
  ExpandedPolicies?: AclPolicy[] | null;
  ExpandedRoles?: AclRole[] | null;
  AgentACLDefaultPolicy: 'allow' | 'deny';
}

interface TokenDefinition extends AclGrants {
  AccessorID?: string;
  Description: string;
  Local?: boolean;
  /** A duration, such as `24h`. */
  ExpirationTTL?: string | undefined;
}

interface AclPolicy {
  ID: string;
  Name: string;
  Description: string;
  /** Missing in lists. */
  Rules: string;
  Datacenters?: string[] | null;
  /** Hash of the policy's content. */
  Hash: string;
  ModifyIndex: number;
}

interface PolicyRule {
  Resource: string;
  /** Empty if the resource has no names. */
  Name: string;
  /** Whether the rule is for all names that begin with `Name`. */
  Prefix: boolean;
  Level: 'read' | 'list' | 'write' | 'deny';
  /** The name of the block `namespace` or `namespace_prefix` that has the rule. */
  Namespace?: string | undefined;
  NamespacePrefix?: boolean;
}

interface CheckedRules {
  Problems: Problem[];
  /** Unknown rules and settings, which have no effect. */
  Warnings: Problem[];
  /** The namespaces with the mark `home = true`. */
  Homes: string[];
  Rules: PolicyRule[];
}

interface AclRole extends AclGrants {
  ID: string;
  Name: string;
  Description: string;
  ModifyIndex: number;
}

type PolicyDefinition = Pick<AclPolicy, 'Name' | 'Description' | 'Rules' | 'Datacenters'>;
type RoleDefinition = Pick<AclRole, 'Name' | 'Description'> & Omit<AclGrants, 'Roles'>;

interface AuthMethod {
  Name: string;
  Type: string;
  DisplayName?: string;
  Description?: string;
  MaxTokenTTL?: string;
  TokenLocality?: 'local' | 'global';
  /** Missing in lists. */
  Config: Record<string, unknown>;
  ModifyIndex: number;
}

/** An auth method with which users sign in at an OpenID Connect provider. */
interface ProviderMethod {
  Name: string;
  DisplayName: string;
}

interface BindingRule {
  ID: string;
  Description: string;
  AuthMethod: string;
  BindType: 'role' | 'policy' | 'service' | 'node' | 'templated-policy';
  BindName: string;
  BindVars?: { name?: string };
  Selector: string;
  ModifyIndex: number;
}

interface PermissionQuestion {
  Resource: string;
  Access: string;
  /** Name of the object. */
  Segment?: string;
}

// ---- Requests ----

interface TrafficExplanation {
  HasRules: boolean;
  Labels: Record<string, string>;
  Route: string;
  Limits: string[];
  Instances: ExplainedInstance[];
  /** Whose failover applies. */
  Failover: 'service' | 'namespace' | 'none';
  Drained: boolean;
  Targets: ExplainedTarget[];
}

interface ExplainedTarget {
  Datacenter: string;
  State: 'open' | 'drained' | 'silent' | 'unknown' | 'refused' | 'unread';
  /** From 0 to 1. */
  Share: number;
  Error: string;
}

interface TrafficRules extends Indexes {
  Service: string;
  Routes: TrafficRoute[];
  Failover?: TrafficFailover;
}

interface TrafficRoute {
  Name: string;
  To: { Meta: Record<string, string>; Weight: number; Datacenter?: string }[];
}

interface TrafficFailover {
  NearestN: number;
  Datacenters: string[];
  /** From 0 to 1. */
  MinHealthy: number;
  MinInstances: number;
}

interface ExplainedInstance {
  Datacenter: string;
  Node: string;
  ID: string;
  Address: string;
  Port: number;
  /** From 0 to 1. */
  Share: number;
  Step: 'included' | 'health' | 'weight' | 'breaker' | 'route' | 'nearby' | 'failover';
  Reason: string;
}

interface UndoEvent {
  Index: number;
  Time: string;
  Kind: string;
  Namespace: string;
  Prefix: string;
  DeletedKeys: number;
  WrittenKeys: number;
  DeletedACLObjects: number;
  Available: boolean;
}

interface UndoOverview {
  Enabled: boolean;
  Events: UndoEvent[];
  KeysSince: string | null;
  ShorterHistories: { Namespace: string; Since: string }[];
  FilesSince: string | null;
  Unreachable: string[];
}

interface UndoCount {
  Kind: string;
  Effect: string;
  Skipped: boolean;
  Count: number;
}

interface UndoReport {
  Counts: UndoCount[];
  Changed: { Kind: string; Effect: string; Name: string }[];
  Skipped: { Kind: string; Effect: string; Name: string }[];
}

interface TimelineEvent {
  Index: number;
  Time: string;
  Kind: string;
  Text: string;
  Node: string;
  Service: string;
  ServiceID: string;
  OfNode: boolean;
  Status: '' | 'passing' | 'warning' | 'critical' | 'maintenance';
  Healthy: number | null;
  Check?: string;
  CheckStatus?: string;
  Detail?: string;
  Port?: number;
  Cause?: string;
  By?: string;
  Key?: string;
  OtherKeys?: number;
}

interface Timeline {
  Events: TimelineEvent[];
  More: boolean;
  KeptSince: string;
  Now: string;
  HealthyBefore: number | null;
}

interface KeyVersion {
  Index: number;
  Time: string | null;
  Deleted: boolean;
  Value: string | null;
}

/**
 * What `GET` returns, by path. A path that ends with a slash is followed by a name, which is passed
 * separately.
 */
interface Reads {
  '/v1/acl/auth-method/': AuthMethod;
  '/v1/acl/auth-methods': AuthMethod[];
  '/v1/acl/binding-rule/': BindingRule;
  '/v1/acl/binding-rules': BindingRule[];
  '/v1/acl/members/': TeamMember[];
  '/v1/acl/policies': AclPolicy[];
  '/v1/acl/policy/': AclPolicy;
  '/v1/acl/role/': AclRole;
  '/v1/acl/roles': AclRole[];
  /** With `?expanded`. */
  '/v1/acl/token/': ExpandedToken;
  '/v1/acl/token/self': AclToken;
  '/v1/acl/tokens': AclToken[];
  '/v1/acl/user/': AclUser;
  '/v1/acl/users': AclUser[];
  '/v1/agent/containers': { Enabled: boolean; Socket: string; Error: string; Containers: ContainerStatus[] };
  '/v1/agent/gossip': { Members: MemberDetails[] };
  /** `null` with `?wan` from an agent that is no server. */
  '/v1/agent/members': Member[];
  '/v1/agent/self': { DebugConfig: { DNSDomain: string } };
  '/v1/agent/service/': NodeService & { ContentHash: string; Datacenter: string };
  '/v1/agent/templates': TemplateStatus[];
  '/v1/appconfig/approvals': ProposedChange[];
  '/v1/appconfig/apps': AppSummary[];
  '/v1/appconfig/bound/': FileName;
  /** With `?meta`, like `file/`. `page.bytes` reads the content. */
  '/v1/appconfig/draft/': Draft;
  '/v1/appconfig/file/': AppFile;
  '/v1/appconfig/files/': AppFile[];
  '/v1/appconfig/history/': Release[];
  '/v1/appconfig/policy/': AppPolicy;
  '/v1/appconfig/releases': NewRelease[];
  '/v1/appconfig/subscribers/': Subscriber[];
  '/v1/appconfig/tag/': AppTag;
  '/v1/appconfig/tags/': AppTag[];
  '/v1/kv-history/': { Versions: KeyVersion[]; More: boolean; Since: string | null };
  '/v1/search': SearchResults;
  '/v1/catalog/datacenters': string[];
  '/v1/catalog/history': Timeline;
  '/v1/catalog/nodes': (CatalogNode & Indexes)[];
  '/v1/coordinate/datacenters': DatacenterCoordinates[];
  '/v1/coordinate/nodes': NodeCoordinate[];
  '/v1/catalog/instances/': RegisteredInstance[];
  '/v1/catalog/metadata/': Record<string, string>;
  '/v1/catalog/threshold/': { Threshold: number | null };
  '/v1/doctor/cluster': { Findings: Finding[] };
  '/v1/event/list': UserEvent[];
  '/v1/health/node/': HealthCheck[];
  '/v1/health/service/': ServiceInstance[];
  '/v1/health/state/': (HealthCheck & Indexes)[];
  '/v1/internal/acl/namespace': { Namespace: string };
  '/v1/internal/ui/catalog-overview': CatalogOverview;
  /** With `?node`, only those of the node's sessions. */
  '/v1/internal/ui/locks': LockedKeys;
  '/v1/internal/ui/node/': FullNode | null;
  '/v1/internal/ui/health-summary': HealthSummary;
  '/v1/internal/ui/nodes': FullNode[];
  '/v1/internal/ui/ldap-auth-methods': ProviderMethod[];
  '/v1/internal/ui/oidc-auth-methods': ProviderMethod[];
  '/v1/connect/intentions': Intention[];
  '/v1/internal/ui/ports': AgentPort[];
  '/v1/internal/ui/services': ServiceSummary[];
  /** Names of keys with `?keys`. `null` if there are none. */
  '/v1/kv/': KeyEntry[] | string[] | null;
  '/v1/lock/queue/': { Waiters: string[] };
  '/v1/namespace/': Namespace;
  '/v1/namespaces': Namespace[];
  '/v1/operator/autopilot/state': AutopilotState;
  '/v1/query': PreparedQuery[];
  /** Depends on how the path ends: with an id, `/execute` or `/explain`. */
  '/v1/query/': PreparedQuery[] | QueryOutcome | { Query: PreparedQuery };
  '/v1/session/info/': Session[];
  '/v1/session/list': Session[];
  '/v1/session/node/': Session[];
  '/v1/status/leader': string;
  '/v1/status/peers': string[] | null;
  '/v1/undo': UndoOverview;
  '/v1/undo-gaps': { Gaps: { Namespace: string; Key: string; Prefix: boolean; Since: string }[]; Count: number };
  '/v1/undo-room': { LacksRoom: boolean };
  '/v1/znodes/': Znode;
  '/v1/traffic/explain/': TrafficExplanation;
  '/v1/traffic/rules': TrafficRules[];
}

/** The body and the answer of `PUT`, by path. */
interface Writes {
  '/v1/acl/auth-method': { body: Omit<AuthMethod, 'ModifyIndex'>; answer: AuthMethod };
  '/v1/acl/auth-method/': { body: Omit<AuthMethod, 'ModifyIndex'>; answer: AuthMethod };
  '/v1/acl/binding-rule': { body: Omit<BindingRule, 'ID' | 'ModifyIndex'>; answer: BindingRule };
  '/v1/acl/binding-rule/': { body: Omit<BindingRule, 'ID' | 'ModifyIndex'>; answer: BindingRule };
  '/v1/acl/bootstrap': { body: { BootstrapSecret: string }; answer: AclToken };
  '/v1/acl/members/': { body: { User: string; Role: string }; answer: TeamMember[] };
  '/v1/acl/password': { body: { Name: string; Password: string; NewPassword: string }; answer: AclToken };
  '/v1/acl/policy': { body: PolicyDefinition; answer: AclPolicy };
  '/v1/acl/policy/': { body: PolicyDefinition; answer: AclPolicy };
  '/v1/acl/role': { body: RoleDefinition; answer: AclRole };
  '/v1/acl/role/': { body: RoleDefinition; answer: AclRole };
  '/v1/acl/token': { body: TokenDefinition; answer: AclToken };
  /** Also creates a copy of a token, if the name ends with `/clone`. */
  '/v1/acl/token/': { body: TokenDefinition; answer: AclToken };
  '/v1/acl/user': { body: UserDefinition; answer: AclUser };
  '/v1/acl/user/': { body: UserDefinition; answer: AclUser };
  '/v1/agent/force-leave/': { body: undefined; answer: null };
  '/v1/agent/maintenance': { body: undefined; answer: null };
  '/v1/agent/service/deregister/': { body: undefined; answer: null };
  '/v1/agent/service/maintenance/': { body: undefined; answer: null };
  '/v1/agent/service/register': { body: ServiceDefinition; answer: null };
  '/v1/appconfig/approve/': { body: undefined; answer: true };
  '/v1/appconfig/batch': { body: { Files: (FileName & ({ Delete: boolean; CAS: number } | ({ Draft: number } & Omit<ArchivedFile, 'ContentBase64'>)))[] }; answer: BatchOutcome };
  '/v1/appconfig/draft/': { body: Blob; answer: Pick<Draft, 'Revision' | 'Base'> };
  '/v1/appconfig/file/': { body: Blob; answer: ReleaseOutcome };
  '/v1/appconfig/grey/': { body: Omit<GreyRule, 'ID' | 'Release'> & { ContentBase64?: string }; answer: unknown };
  '/v1/appconfig/policy/': { body: Partial<AppPolicy>; answer: AppPolicy & { Warnings?: string[] } };
  '/v1/appconfig/promote/': { body: undefined; answer: ReleaseOutcome };
  '/v1/appconfig/reject/': { body: undefined; answer: true };
  /** Of a file, or of a whole app. */
  '/v1/appconfig/rollback/': { body: undefined; answer: ReleaseOutcome | BatchOutcome };
  '/v1/appconfig/tag/': { body: undefined; answer: boolean | BatchOutcome };
  '/v1/catalog/deregister': { body: CatalogDeregistration; answer: true };
  '/v1/catalog/drain': { body: { Node: string; ServiceID?: string; Enable: boolean; Reason?: string; OverruleClient?: boolean }; answer: { AwaitsAgent: boolean } };
  '/v1/catalog/metadata/': { body: Record<string, string>; answer: boolean };
  '/v1/catalog/threshold/': { body: { Threshold: number | null }; answer: boolean };
  '/v1/catalog/override': { body: { Node: string; ServiceID: string; Weight?: number | null; Meta?: Record<string, string>; TakenOut?: boolean | null }; answer: true };
  '/v1/catalog/register': { body: CatalogRegistration; answer: true };
  '/v1/event/fire/': { body: string | Blob; answer: UserEvent };
  '/v1/kv-history/': { body: undefined; answer: UndoReport };
  '/v1/kv/': { body: Blob; answer: boolean };
  '/v1/connect/intentions/': { body: Omit<Intention, 'Precedence'>; answer: unknown };
  '/v1/connect/intentions/exact': { body: Pick<Intention, 'Action' | 'Description'>; answer: boolean };
  '/v1/namespace': { body: Namespace; answer: Namespace };
  '/v1/namespace/': { body: Namespace; answer: Namespace };
  '/v1/query/': { body: QueryDefinition; answer: null };
  '/v1/session/destroy/': { body: undefined; answer: true };
  '/v1/txn': { body: string; answer: { Results: { KV: KeyEntry }[] | null } };
  '/v1/undo/': { body: undefined; answer: UndoReport };
}

/** The body and the answer of `POST`, by path. */
interface Posts {
  '/v1/acl/login': { body: { AuthMethod: string } & ({ BearerToken: string } | { Username: string; Password: string }); answer: AclToken };
  '/v1/acl/login/password': { body: { Name: string; Password: string }; answer: AclToken };
  '/v1/acl/logout': { body: undefined; answer: null };
  '/v1/acl/oidc/auth-url': { body: { AuthMethod: string; RedirectURI: string; ClientNonce: string }; answer: { AuthURL: string } };
  '/v1/acl/oidc/callback': { body: { AuthMethod: string; State: string; Code: string; ClientNonce: string }; answer: AclToken };
  '/v1/appconfig/check': { body: Blob; answer: { Problems: Problem[] } };
  '/v1/appconfig/properties': { body: { ContentBase64: string; Changes: PropertyChange[] }; answer: { Properties: Property[]; ContentBase64?: string } };
  '/v1/appconfig/unpack': { body: Blob; answer: UnpackedArchive };
  '/v1/internal/acl/authorize': { body: PermissionQuestion[]; answer: (PermissionQuestion & { Allow: boolean })[] };
  '/v1/internal/acl/check': { body: string; answer: CheckedRules };
  '/v1/internal/acl/explain': {
    body: PermissionQuestion & { Namespace?: string; Policies: string[]; DefaultAllow: boolean };
    answer: { Allow: boolean; Rule: string; Policy: number };
  };
  '/v1/internal/acl/preview': { body: AclEdit[]; answer: EditPreview };
  '/v1/query': { body: QueryDefinition; answer: { ID: string } };
}

/** Paths of `DELETE`. */
type Deletes =
  | '/v1/acl/auth-method/' | '/v1/acl/binding-rule/' | '/v1/acl/policy/' | '/v1/acl/role/' | '/v1/acl/token/'
  | '/v1/acl/members/' | '/v1/acl/user/'
  | '/v1/appconfig/draft/' | '/v1/appconfig/file/' | '/v1/appconfig/grey/' | '/v1/appconfig/tag/'
  | '/v1/connect/intentions/exact' | '/v1/kv/' | '/v1/namespace/' | '/v1/query/';

// ---- Descriptions of elements (js/dom.js) ----

/** What an element may contain. Text becomes a text node. `false`, `null` and `undefined` stand for nothing. */
type Child = import('./js/dom.js').VNode | string | number | boolean | null | undefined | Child[];

type TagOf<Selector extends string> = Selector extends `${infer Tag}.${string}` ? Tag : Selector;

/** The class of the element that a selector such as `input.wide` creates. */
type ElementOf<Selector extends string> =
  TagOf<Selector> extends keyof HTMLElementTagNameMap ? HTMLElementTagNameMap[TagOf<Selector>]
  : TagOf<Selector> extends keyof SVGElementTagNameMap ? SVGElementTagNameMap[TagOf<Selector>]
  : HTMLElement;

type Handlers<E> = {
  [Type in keyof HTMLElementEventMap as `on${Type}`]?:
    | ((event: HTMLElementEventMap[Type] & { currentTarget: E }) => unknown)
    | false;
};

type AttributeName =
  | 'accept' | 'alt' | 'autocapitalize' | 'autocomplete' | 'autofocus' | 'checked' | 'cols' | 'colspan'
  | 'datetime' | 'dir' | 'disabled' | 'download' | 'enterkeyhint' | 'for' | 'hidden' | 'href' | 'id'
  | 'inert' | 'inputmode' | 'lang' | 'list' | 'max' | 'maxlength' | 'min' | 'minlength' | 'multiple'
  | 'name' | 'open' | 'pattern' | 'placeholder' | 'popover' | 'popovertarget' | 'readonly' | 'rel'
  | 'required' | 'role' | 'rows' | 'scope' | 'selected' | 'spellcheck' | 'src' | 'start' | 'step' | 'tabindex'
  | 'target' | 'title' | 'type' | 'value' | 'wrap' | `aria-${string}` | `data-${string}`
  // SVG
  | 'cx' | 'cy' | 'd' | 'fill' | 'height' | 'points' | 'preserveAspectRatio' | 'r' | 'rx' | 'transform'
  | 'viewBox' | 'width' | 'x' | 'x1' | 'x2' | 'y' | 'y1' | 'y2';

type Props<E> = Handlers<E> & {
  [Name in AttributeName]?: string | number | boolean | null | undefined;
} & {
  /** Identifies an element among its siblings, so that it stays the same when their order changes. */
  key?: string | number;
  /** Classes in addition to those of the selector. */
  class?: string | false | undefined;
  /** CSS properties, also custom ones. */
  style?: Record<string, string>;
  /** For an editor (`js/code/views.js`). */
  settings?: object;
  /** Called once, when the element is in the document. */
  oncreate?: (element: E) => void;
};
