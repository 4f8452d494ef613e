//! Logins with shared writes, such as the use of a secret id, at a secondary.

use crate::base::{RequestError, Response};
use crate::pipeline::Pipeline;
use crate::pipeline::permit::AuthorizedRequest;
use crate::pipeline::primary::partly_done;
use crate::pipeline::wrap::WrapRequest;
use coffer_sdk::{Body, Reply};

use super::entity::{LoginEntity, NO_ENTITY};

impl Pipeline {
    /// Runs a login on the primary too, which decides whether it is valid. This cluster creates the token, for its own client.
    pub(in crate::pipeline) async fn log_in_by_primary(
        &self,
        request: &AuthorizedRequest<'_>,
        login: &Reply,
    ) -> Result<Response, RequestError> {
        let done = self.response_of_primary(request).await?;
        let LoginEntity { resolved: entity, is_new, needs_primary } = match &login.body {
            // The auth method is shared, so the login writes no local rows here.
            Body::Login(grant) => self.login_entity(request, grant, &mut self.context.begin().map_err(|_| RequestError::Sealed)?).await?,
            _ => LoginEntity::default(),
        };
        let mut probe = self.context.begin().map_err(|_| RequestError::Sealed)?;
        let factor = self.second_factor(&mut probe, request, entity.as_deref()).await?;
        if let (Body::Login(grant), Some(factor)) = (&login.body, &factor) {
            // The second factor is checked again with the token: here it only tells which passcodes are used.
            self.check_second_factor(&mut probe, request, grant, factor)?;
            self.use_passcodes(request.ctx, &mut probe).await?;
        }
        drop(probe);
        let created = self.context.write(|txn| {
            let mut reply = login.clone();
            let token = self.create_login_token(request, &mut reply, entity.as_deref(), factor.as_ref(), txn)?;
            let mut response = self.build_response(request, reply, token, txn)?;
            response.auth.iter_mut().for_each(|auth| auth.has_new_entity = is_new);
            // Both clusters return warnings about the fields.
            let more: Vec<String> = done.warnings.iter().filter(|text| !response.warnings.contains(text)).cloned().collect();
            response.warnings.extend(more);
            if needs_primary {
                response.warnings.push(NO_ENTITY.to_owned());
            }
            self.wrap(request, WrapRequest::of(request, login), &mut response, txn)?;
            let reservation = self.reserve_leases(request, &response, txn)?;
            Ok((response, reservation))
        });
        let (response, _) = created.await.map_err(|error| partly_done("no token could be created", &error))?;
        Ok(Response { written: Some(self.context.store.positions()), ..response })
    }
}
