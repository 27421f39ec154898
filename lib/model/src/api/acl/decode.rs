//! Parses the bodies of requests that write objects of access control.
//!
//! Only the form of a body is checked here. The server checks the values, and reports errors with
//! Consul's texts. Fields that the server sets, such as hashes and indexes, are accepted and
//! ignored, because clients send back what they have read.

use serde_json::Value;

use crate::acl::{
    AclLabel, AclLink, AclPolicyInput, AclRoleInput, AclTokenInput, AclUserInput, AclWrite,
    BindingRuleInput, OidcCallback, OidcStart, PasswordLogin, templates,
};
use crate::api::input::{InputError, ObjectReader};
use crate::api::registration::{names, refuse_tenants};
use crate::id::{LogIndex, Name};
use crate::row::{
    AclAuthMethodV1, NameMap, NodeIdentityV1, SecretV1, ServiceIdentityV1, TemplatedPolicyV1,
};
use crate::text::date::{self, parse_rfc3339};
use crate::text::duration::quote;

/// Parses a token.
pub fn token(body: &Value) -> Result<AclTokenInput, InputError> {
    let mut object = ObjectReader::new(body, "ACLToken")?;
    let name = object.text(&["Name"])?;
    token_in(object, name)
}

/// Parses a user, which also has the fields of its token.
pub fn user(body: &Value) -> Result<AclUserInput, InputError> {
    let mut object = ObjectReader::new(body, "ACLUser")?;
    let PasswordLogin { name, password } = name_and_password(&mut object)?;
    Ok(AclUserInput { name, password, token: token_in(object, "")? })
}

/// Parses the body of `/v1/acl/login/password`.
pub fn password_login(body: &Value) -> Result<PasswordLogin, InputError> {
    let mut object = ObjectReader::new(body, "ACLPasswordLogin")?;
    let login = name_and_password(&mut object)?;
    object.finish()?;
    Ok(login)
}

/// Parses the body of `/v1/acl/password`: the login with the old password, and the new password.
pub fn password_change(body: &Value) -> Result<(PasswordLogin, SecretV1), InputError> {
    let mut object = ObjectReader::new(body, "ACLPasswordChange")?;
    let login = name_and_password(&mut object)?;
    let new = SecretV1(object.text(&["NewPassword"])?.into());
    object.finish()?;
    Ok((login, new))
}

fn name_and_password(object: &mut ObjectReader<'_>) -> Result<PasswordLogin, InputError> {
    let name = object.text(&["Name"])?.into();
    Ok(PasswordLogin { name, password: SecretV1(object.text(&["Password"])?.into()) })
}

fn token_in(mut object: ObjectReader<'_>, name: &str) -> Result<AclTokenInput, InputError> {
    let read = AclTokenInput {
        accessor: object.text(&["AccessorID"])?.into(),
        secret: SecretV1(object.text(&["SecretID"])?.into()),
        description: AclLabel { description: object.text(&["Description"])?, name }.stored(),
        policies: list(&mut object, "Policies", link)?,
        roles: list(&mut object, "Roles", link)?,
        service_identities: list(&mut object, "ServiceIdentities", service_identity)?,
        node_identities: list(&mut object, "NodeIdentities", node_identity)?,
        templated_policies: list(&mut object, "TemplatedPolicies", templated_policy)?,
        local: object.bool(&["Local"])?,
        auth_method: object.text(&["AuthMethod"])?.into(),
        expires_ms: time(&mut object, "ExpirationTime")?,
        ttl_ns: object.duration(&["ExpirationTTL"])?.unwrap_or_default().0,
    };
    object.ignore(&["CreateTime", "Hash"]);
    finish(object)?;
    Ok(read)
}

/// Parses a policy.
pub fn policy(body: &Value) -> Result<AclPolicyInput, InputError> {
    let mut object = ObjectReader::new(body, "ACLPolicy")?;
    let read = AclPolicyInput {
        id: object.text(&["ID"])?.into(),
        name: object.text(&["Name"])?.into(),
        description: object.text(&["Description"])?.into(),
        rules: object.text(&["Rules"])?.into(),
        datacenters: datacenters(&mut object)?,
    };
    object.ignore(&["Hash"]);
    finish(object)?;
    Ok(read)
}

/// Parses a role.
pub fn role(body: &Value) -> Result<AclRoleInput, InputError> {
    let mut object = ObjectReader::new(body, "ACLRole")?;
    let read = AclRoleInput {
        id: object.text(&["ID"])?.into(),
        name: object.text(&["Name"])?.into(),
        description: object.text(&["Description"])?.into(),
        policies: list(&mut object, "Policies", link)?,
        service_identities: list(&mut object, "ServiceIdentities", service_identity)?,
        node_identities: list(&mut object, "NodeIdentities", node_identity)?,
        templated_policies: list(&mut object, "TemplatedPolicies", templated_policy)?,
    };
    object.ignore(&["Hash"]);
    finish(object)?;
    Ok(read)
}

/// Parses an auth method.
pub fn auth_method(body: &Value) -> Result<AclAuthMethodV1, InputError> {
    let mut object = ObjectReader::new(body, "ACLAuthMethod")?;
    let ttl = object.duration(&["MaxTokenTTL"])?.unwrap_or_default();
    let config = object.object("Config", "map[string]interface {}")?;
    let label = AclLabel {
        description: object.text(&["Description"])?,
        name: object.text(&["TokenNameFormat"])?.trim(),
    };
    let read = AclAuthMethodV1 {
        name: object.text(&["Name"])?.into(),
        kind: object.text(&["Type"])?.into(),
        display_name: object.text(&["DisplayName"])?.into(),
        description: label.stored(),
        max_token_ttl_ns: u64::try_from(ttl.0).map_err(|_| {
            InputError::Syntax(format!("MaxTokenTTL {ttl} cannot be less than 1m0s"))
        })?,
        token_locality: object.text(&["TokenLocality"])?.into(),
        config: SecretV1(config.map_or_else(|| "{}".into(), |config| config.to_string().into())),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    finish(object)?;
    Ok(read)
}

/// Parses a binding rule.
pub fn binding_rule(body: &Value) -> Result<BindingRuleInput, InputError> {
    let mut object = ObjectReader::new(body, "ACLBindingRule")?;
    let variable = object.take(&["BindVars"]).map_or(Ok(Name::default()), template_variable)?;
    let read = BindingRuleInput {
        id: object.text(&["ID"])?.into(),
        description: object.text(&["Description"])?.into(),
        auth_method: object.text(&["AuthMethod"])?.into(),
        selector: object.text(&["Selector"])?.into(),
        bind_type: object.text(&["BindType"])?.into(),
        bind_name: object.text(&["BindName"])?.into(),
        bind_vars: match variable.is_empty() {
            true => NameMap::new(),
            false => [("name".into(), variable)].into(),
        },
    };
    finish(object)?;
    Ok(read)
}

/// Parses the body of `/v1/acl/bootstrap`.
pub fn bootstrap(body: &Value) -> Result<AclWrite, InputError> {
    let mut object = ObjectReader::new(body, "BootstrapRequest")?;
    let secret = SecretV1(object.text(&["BootstrapSecret"])?.into());
    object.finish()?;
    Ok(AclWrite::Bootstrap { secret })
}

/// Parses the body of `/v1/acl/login`.
pub fn login(body: &Value) -> Result<AclWrite, InputError> {
    let mut object = ObjectReader::new(body, "ACLLoginParams")?;
    let mut bearer = object.text(&["BearerToken"])?.to_string();
    let (name, password) = (object.text(&["Username"])?, object.text(&["Password"])?);
    // For an auth method of type `ldap`, name and password together are the credentials.
    if bearer.is_empty() && !name.is_empty() {
        let login = PasswordLogin { name: name.into(), password: SecretV1(password.into()) };
        bearer = serde_json::json!(login).to_string();
    }
    let login = AclWrite::Login {
        auth_method: object.text(&["AuthMethod"])?.into(),
        bearer: SecretV1(bearer.into()),
        meta: names(object.text_map(&["Meta"])?).unwrap_or_default(),
    };
    refuse_tenants(&mut object)?;
    object.finish()?;
    Ok(login)
}

/// Parses the body of `/v1/acl/oidc/auth-url`.
pub fn oidc_start(body: &Value) -> Result<AclWrite, InputError> {
    let mut object = ObjectReader::new(body, "ACLOIDCAuthURLParams")?;
    let start = OidcStart {
        auth_method: object.text(&["AuthMethod"])?.into(),
        redirect_uri: object.text(&["RedirectURI"])?.into(),
        client_nonce: SecretV1(object.text(&["ClientNonce"])?.into()),
        meta: names(object.text_map(&["Meta"])?).unwrap_or_default(),
    };
    refuse_tenants(&mut object)?;
    object.finish()?;
    Ok(AclWrite::OidcStart(start))
}

/// Parses the body of `/v1/acl/oidc/callback`.
pub fn oidc_callback(body: &Value) -> Result<AclWrite, InputError> {
    let mut object = ObjectReader::new(body, "ACLOIDCCallbackParams")?;
    let callback = OidcCallback {
        auth_method: object.text(&["AuthMethod"])?.into(),
        state: SecretV1(object.text(&["State"])?.into()),
        code: SecretV1(object.text(&["Code"])?.into()),
        client_nonce: SecretV1(object.text(&["ClientNonce"])?.into()),
        meta: names(object.text_map(&["Meta"])?).unwrap_or_default(),
    };
    refuse_tenants(&mut object)?;
    object.finish()?;
    Ok(AclWrite::OidcCallback(callback))
}

/// Parses the variables of a template for policies. Returns the value of `name`, the only variable
/// that templates have; empty if it is not set.
pub fn template_variable(value: &Value) -> Result<Name, InputError> {
    let mut object = ObjectReader::new(value, "ACLTemplatedPolicyVariables")?;
    let name = object.text(&["name"])?.into();
    object.finish()?;
    Ok(name)
}

/// Ends the parsing of an object that the servers store. Ignores the indexes of the object.
fn finish(mut object: ObjectReader<'_>) -> Result<(), InputError> {
    object.ignore(&["CreateIndex", "ModifyIndex"]);
    refuse_tenants(&mut object)?;
    object.finish()
}

fn list<T>(
    object: &mut ObjectReader<'_>,
    field: &str,
    parse: impl FnMut(&Value) -> Result<T, InputError>,
) -> Result<Vec<T>, InputError> {
    object.list(&[field])?.unwrap_or_default().iter().map(parse).collect()
}

fn link(value: &Value) -> Result<AclLink, InputError> {
    let mut object = ObjectReader::new(value, "ACLLink")?;
    let read = AclLink { id: object.text(&["ID"])?.into(), name: object.text(&["Name"])?.into() };
    object.finish()?;
    Ok(read)
}

fn service_identity(value: &Value) -> Result<ServiceIdentityV1, InputError> {
    let mut object = ObjectReader::new(value, "ACLServiceIdentity")?;
    let read = ServiceIdentityV1 {
        service: object.text(&["ServiceName"])?.into(),
        datacenters: datacenters(&mut object)?,
    };
    object.finish()?;
    Ok(read)
}

fn node_identity(value: &Value) -> Result<NodeIdentityV1, InputError> {
    let mut object = ObjectReader::new(value, "ACLNodeIdentity")?;
    let read = NodeIdentityV1 {
        node: object.text(&["NodeName"])?.into(),
        datacenter: object.text(&["Datacenter"])?.into(),
    };
    object.finish()?;
    Ok(read)
}

/// Parses a templated policy. The template is identified by its name if that is given, and
/// otherwise by its id.
fn templated_policy(value: &Value) -> Result<TemplatedPolicyV1, InputError> {
    let mut object = ObjectReader::new(value, "ACLTemplatedPolicy")?;
    let id = object.text(&["TemplateID"])?;
    let mut template = object.text(&["TemplateName"])?;
    if template.is_empty() {
        let found = templates().iter().find(|template| id.parse() == Ok(template.id()));
        template = found.map_or("", |template| template.name);
    }
    let variables = object.take(&["TemplateVariables"]);
    let read = TemplatedPolicyV1 {
        template: template.into(),
        name: variables.map_or(Ok(Name::default()), template_variable)?,
        datacenters: datacenters(&mut object)?,
    };
    object.finish()?;
    Ok(read)
}

fn datacenters(object: &mut ObjectReader<'_>) -> Result<Vec<Name>, InputError> {
    let texts = object.texts(&["Datacenters"])?.unwrap_or_default();
    Ok(texts.into_iter().map(Into::into).collect())
}

/// Reads a time as Unix milliseconds. Go's zero time, the beginning of the year 1, counts as
/// absent. Other times before 1970 become 0.
fn time(object: &mut ObjectReader<'_>, field: &str) -> Result<Option<u64>, InputError> {
    let Some(text) = object.text_option(&[field])? else { return Ok(None) };
    let unix_ms = parse_rfc3339(text).ok_or_else(|| {
        let layout = "\"2006-01-02T15:04:05Z07:00\"";
        InputError::Syntax(format!("parsing time {} as {layout}: no such time", quote(text)))
    })?;
    Ok(if unix_ms == date::GO_ZERO_MS { None } else { Some(u64::try_from(unix_ms).unwrap_or(0)) })
}
