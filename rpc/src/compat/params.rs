//! The parameters of a call that goes to one of Core's handlers, and the handler's reply.

use keyless_api::error::RpcError;
use keyless_api::json::Value;

/// Finds an argument that was given by position, by name, or by position in the named argument `args`.
pub(super) fn argument<'a>(params: &'a mut Value, position: usize, name: &str) -> Option<&'a mut Value> {
    if params.find(name).is_some() {
        return params.find_mut(name);
    }
    positional(params)?.get_mut(position)
}

/// The arguments that were given by position.
pub(super) fn positional(params: &mut Value) -> Option<&mut Vec<Value>> {
    let list = if params.as_obj().is_some() { params.find_mut("args")? } else { params };
    match list {
        Value::Arr(values) => Some(values),
        _ => None,
    }
}

/// Removes a member from an object, and returns it.
pub(super) fn take(object: &mut Value, name: &str) -> Option<Value> {
    let Value::Obj(members) = object else { return None };
    let position = members.iter().position(|(key, _)| key == name)?;
    Some(members.remove(position).1)
}

pub(super) fn parse(text: &str) -> Result<Value, RpcError> {
    Value::parse(text).map_err(|error| RpcError::internal(format!("unreadable JSON in a reply of the kernel: {error}")))
}
